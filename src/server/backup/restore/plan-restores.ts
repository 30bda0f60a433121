/**
 * The restore planner: decides which backup of a history a restore loads, and how much of the archive it replays, when some stored
 * objects are damaged (docs/internals/design/log-archive.md#damaged-backups).
 *
 * Up to a week of backups share the objects of one full backup, so one damaged object affects every backup that needs it. The planner
 * distinguishes two kinds of evidence:
 * - Damage that the caller has *found*, by failing to load a backup, rules those backups out.
 * - Damage that is only *recorded* may be out of date, because the operator may have put the object back. The planner avoids such a
 *   backup if that loses no more than the caller accepts, and tries it otherwise.
 */
import assert from 'node:assert/strict'
import { StorageError } from '../../../base/errors/errors.ts'
import { Archive } from '../format/archive.ts'
import type { Manifest } from '../format/manifest.ts'
import { type Damage, damageByBackup, NO_PROOF, readProof } from '../format/proof-record.ts'
import { manifestsOf, type StoredBackup } from '../format/retention-rules.ts'
import type { Watermark } from '../format/writer-record.ts'
import type { RunSource } from '../objects/run-reader.ts'
import { planByPositions, planReplay, planRestore, type RestorePlan } from './replay-plan.ts'
import { requireCut } from './require-cut.ts'

/**
 * A replay can fail because of its backup, so the planner repeats it on an earlier one. After this many failures it blames the archive,
 * and yields backups alone.
 */
const FAILED_REPLAYS_MAX = 2

/**
 * The writes that a plan may lack, compared with the newest state in the store.
 * - `none`: every plan reaches that state.
 * - `ofFailedPlans`: the writes that only a failed plan could have restored.
 * - `ofDamagedBackups`: also the writes that only a backup with recorded damage has. That backup is tried only if no other exists.
 */
export type AcceptedLoss = 'none' | 'ofFailedPlans' | 'ofDamagedBackups'

export type RestoreGoal = {
  readonly history: string
  readonly acceptedLoss: AcceptedLoss
  /** The time to restore. Default: the newest state. */
  readonly atMs?: number
  /** The present time, which exposes objects that are dated in the future. */
  readonly nowMs?: number
  readonly ignoresSkew?: boolean | undefined
  /** Accepts a state that is not a consistent cut. Otherwise the planner throws when the next plan ends at one. */
  readonly allowsInconsistent?: boolean | undefined
  /** Whether a plan replays the archive. By default it does, unless a backup alone has later writes. */
  readonly replays?: 'always' | 'never' | undefined
  /** Set if holders of the writer's lease write the history. Every plan then replays the archive to the watermark or beyond. */
  readonly watermark?: Watermark | null
  /** Restores only this group, so damage to the others does not count, and no cut is needed. */
  readonly group?: number
  /** The caller appends to this list before it asks for the next plan. */
  readonly found?: readonly Damage[]
  /** Counts like the damage in the proof record. */
  readonly recorded?: readonly Damage[]
  /** If set, receives the damage that prevents the planning of a replay, and the planner yields a backup alone instead of throwing. */
  readonly onArchiveDamage?: (error: StorageError) => void
}

/** Yields the plans that meet the goal, best first. Asking for another plan tells the planner that the last one has failed. */
export async function* planRestores(
  source: RunSource,
  stored: readonly StoredBackup[],
  goal: RestoreGoal,
): AsyncGenerator<RestorePlan, void> {
  const { history, acceptedLoss, group, found = [], recorded = [] } = goal
  assert(acceptedLoss !== 'none' || found.length === 0, 'the first plan defines the newest state')
  const archive = new Archive(source, history)
  const all = manifestsOf(stored, history)
  const needed = group === undefined ? stored : stored.map((backup) => withOnly(group, backup))
  // A restore must work without the record, for example with credentials that cover only the backups and the archive.
  const proof = await readProof(source.store).catch(() => NO_PROOF)
  const marked = damageByBackup(needed, { ...NO_PROOF, damage: [...proof.damage, ...recorded] })
  const [failedAlone, failedReplays] = [new Set<Manifest>(), new Set<Manifest>()]
  let newest: RestorePlan | undefined
  for (;;) {
    const ruledOut = damageByBackup(needed, { ...NO_PROOF, damage: found })
    const usable = all.filter((one) => !ruledOut.has(one.name) && !failedAlone.has(one))
    const isArchiveAtFault = usable.filter((one) => failedReplays.has(one)).length >= FAILED_REPLAYS_MAX
    const planFrom = (backups: readonly Manifest[]): Promise<RestorePlan | null> => {
      const bases = isArchiveAtFault ? [] : backups.filter((one) => !failedReplays.has(one))
      return bestPlan(archive, { all, backups, bases }, goal)
    }
    let plan = await planFrom(usable)
    if (plan === null) return
    newest ??= plan
    const mark = marked.get(plan.manifest.name)
    const sound = mark && (await planFrom(usable.filter(({ name }) => !marked.has(name))))
    if (sound && (acceptedLoss === 'ofDamagedBackups' || losesNothing(sound, plan))) {
      const reachedMs = Math.max(sound.reachedMs, losesNothing(sound, plan) ? plan.reachedMs : 0)
      plan = { ...sound, reachedMs, bypassed: { backup: plan.manifest.name, reason: mark.message } }
    }
    if (acceptedLoss === 'none' && !losesNothing(plan, newest)) return
    if (group === undefined && goal.allowsInconsistent !== true) await requireCut(archive, usable, plan)
    yield plan
    const failed = plan.replay === null ? failedAlone : failedReplays
    failed.add(plan.manifest)
  }
}

/** The best plan that meets the goal, or null if there is none. */
export async function firstPlan(
  source: RunSource,
  stored: readonly StoredBackup[],
  goal: RestoreGoal,
): Promise<RestorePlan | null> {
  return (await planRestores(source, stored, goal).next()).value ?? null
}

/** Whether `plan` restores every write that `other` does. Positions in the archive decide if possible, because a clock can be wrong. */
export function losesNothing({ replay, reachedMs }: RestorePlan, other: RestorePlan): boolean {
  if (other.replay === null) return reachedMs >= other.reachedMs
  return replay !== null && replay.last >= other.replay.last && replay.untilMs >= other.replay.untilMs
}

/**
 * `all` lists every backup of the history. A plan may restore those in `backups`, and may replay the archive only on the subset
 * in `bases`.
 */
type Choice = Readonly<Record<'all' | 'backups' | 'bases', readonly Manifest[]>>

async function bestPlan(archive: Archive, choice: Choice, goal: RestoreGoal): Promise<RestorePlan | null> {
  const { atMs = Number.POSITIVE_INFINITY, replays, watermark, group, onArchiveDamage } = goal
  const { all, backups, bases } = choice
  if (watermark) return planByPositions(archive, bases, watermark.sequence)
  if (replays === 'always') return planReplay(archive, bases, atMs, goal)
  try {
    const plan = await planRestore(archive, backups, atMs, { ...goal, all, bases: replays ? [] : bases })
    const groups = plan?.replay?.groups ?? plan?.manifest.groups.map((one) => one.group)
    return group === undefined || groups?.includes(group) === true ? plan : null
  } catch (error) {
    if (!onArchiveDamage || !(error instanceof StorageError) || error.name !== 'backupDamaged') throw error
    onArchiveDamage(error)
    return bestPlan(archive, { ...choice, bases: [] }, goal)
  }
}

function withOnly(group: number, backup: StoredBackup): StoredBackup {
  const { manifest } = backup
  return {
    ...backup,
    manifest: manifest && { ...manifest, groups: manifest.groups.filter((one) => one.group === group) },
  }
}
