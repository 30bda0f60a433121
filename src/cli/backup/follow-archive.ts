/**
 * `backup restore --follow`: keeps a data directory current from the archive until `backup promote` signals it.
 *
 * Failure model: the standby keeps retrying during object store outages. If it is stopped, its directory is an unfinished
 * restore, and the next restore or promotion starts again from the newest backup.
 */

import { existsSync } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { isoTime } from '../../base/display/iso-time.ts'
import { storageError, toStorageError } from '../../base/errors/errors.ts'
import { withProgress } from '../../cli-support/backup/report-restore.ts'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { closing } from '../../env/disposal.ts'
import { realPathOf } from '../../env-node/files/real-path.ts'
import { chooseCluster } from '../../runtime/restore/find-restore.ts'
import { inDataDirectory } from '../../runtime/restore/in-data-directory.ts'
import { Archive } from '../../server/backup/format/archive.ts'
import { listBackups } from '../../server/backup/format/backup-objects.ts'
import { byCluster } from '../../server/backup/format/retention-rules.ts'
import type { RunSource } from '../../server/backup/objects/run-reader.ts'
import { beginRestore, finishRestore } from '../../server/backup/restore/restore-node.ts'
import { RestoredState } from '../../server/backup/restore/restored-state.ts'
import { Standby } from '../../server/backup/restore/standby.ts'
import { NO_CUT } from '../../server/routing/cut/cut-coordinator.ts'
import { writeAdvice } from '../../storage/advice-file.ts'
import { PrimaryTracker } from './primary-tracker.ts'
import {
  FILE_POLL_MS,
  type Followed,
  formatRequest,
  PROMOTE_FILE,
  type Promotion,
  type PromotionRequest,
  parseRequest,
  STANDBY_FILE,
  type StandbyRecord,
} from './standby-record.ts'

const STORE_POLL_MS = 1_000
const LINE_MS = 60_000
/** Errors that stop the standby, because retrying cannot resolve them. */
const FATAL_ERRORS: readonly string[] = ['backupKeyMismatch', 'newerFormat', 'internalError']

export type FollowRequest = Followed & { readonly source: RunSource; readonly dataDir: string }

export async function chooseFollowed(
  source: RunSource,
  wanted: string | undefined,
): Promise<Pick<Followed, 'clusterId' | 'dismissed' | 'isExplicit'>> {
  const backups = await listBackups(source.store)
  const clusterId = await chooseCluster(source, backups, Number.POSITIVE_INFINITY, wanted)
  // Without --cluster the others are superseded, and count again if they write.
  const dismissed =
    wanted === undefined ? [] : [...byCluster(backups).keys()].filter((id) => id !== clusterId)
  return { clusterId, dismissed, isExplicit: wanted !== undefined }
}

export function promotionRefused(message: string): Error {
  return storageError('invalidConfiguration', {
    message,
    hint: 'Nothing was promoted. holdfast backup history shows what each cluster can restore.',
  })
}

/** Returns after the promotion, with the history and the time that were reached. With `atOnce`, it waits for no request. */
export async function followArchive(
  request: FollowRequest,
  context: CommandContext,
  atOnce?: PromotionRequest,
): Promise<{ readonly clusterId: string; readonly reachedMs: number }> {
  const { source, dataDir, ...followed } = request
  const { clusterId, nodeId } = followed
  const promotesAtOnce = atOnce !== undefined
  if (!promotesAtOnce && (await new Archive(source, clusterId).bounds()) === null) {
    throw storageError('backupNotFound', {
      message: `cluster ${clusterId} has no log archive in ${source.store.location}`,
      hint: 'Start its nodes with archive-interval.',
    })
  }
  const trigger = join(realPathOf(resolve(dataDir)), PROMOTE_FILE)
  return inDataDirectory(dataDir, context, async (world) => {
    const identity = await beginRestore(world, nodeId)
    await rm(trigger, { force: true })
    await writeAdvice(world.disk, STANDBY_FILE, followed)
    let showProgress: ConstructorParameters<typeof RestoredState>[2] | null = null
    await using state = closing(
      new RestoredState(world, source, (progress) => showProgress?.(progress), world),
    )
    const standby = new Standby(source, clusterId, state)
    const tracker = new PrimaryTracker(source, standby, followed)
    const save = (outcome?: Partial<StandbyRecord>): Promise<void> =>
      writeAdvice(world.disk, STANDBY_FILE, { ...followed, clusterId: standby.clusterId, ...outcome })
    const refuse = async (refusal: string): Promise<void> => {
      await save({ refusal })
      await rm(trigger, { force: true })
      if (promotesAtOnce) throw promotionRefused(refusal)
    }
    await withProgress(context, async (onProgress) => {
      showProgress = onProgress
      if (promotesAtOnce) await tracker.update()
      const refusal = tracker.refusal()
      if (refusal !== null) await refuse(refusal)
      // With a usable state, the next poll reports the error.
      await standby.catchUp(promotesAtOnce).catch((error: unknown) => {
        if (standby.reachedMs === null) throw error
      })
      showProgress = null
    })
    if (promotesAtOnce && standby.reachedMs === null)
      await refuse(`cluster ${clusterId} has no backup in ${source.store.location}`)
    if (promotesAtOnce) await writeFile(trigger, formatRequest(atOnce))
    const promotion = await untilPromoted({ standby, tracker, trigger, save, refuse }, context)
    await save({ promotion })
    await finishRestore(world, state, identity)
    await rm(trigger, { force: true })
    return { clusterId: standby.clusterId, reachedMs: promotion.reachedMs }
  })
}

type Following = {
  readonly standby: Standby
  readonly tracker: PrimaryTracker
  readonly trigger: string
  readonly save: () => Promise<void>
  readonly refuse: (refusal: string) => Promise<void>
}

async function untilPromoted(
  { standby, tracker, trigger, save, refuse }: Following,
  context: CommandContext,
): Promise<Promotion> {
  let listingDueMs = 0
  const poll = async (isPromoted: boolean, wanted: string | undefined): Promise<void> => {
    // The primary may have left this history, even while it grows: a volume clone can take it over.
    if (isPromoted || performance.now() >= listingDueMs) {
      listingDueMs = performance.now() + LINE_MS
      const [{ clusterId }, { warnings }] = [standby, tracker]
      await tracker.update(wanted)
      if (tracker.warnings !== warnings && !isPromoted) context.writeError(tracker.warnings)
      if (standby.clusterId !== clusterId) {
        context.writeError(`standby: following cluster ${standby.clusterId} instead of ${clusterId}\n`)
        await save()
      }
    }
    await standby.catchUp(isPromoted)
  }
  let reported = { text: '', atMs: Number.NEGATIVE_INFINITY, isProblem: false }
  for (;;) {
    // Check for the trigger file before catching up, so that the last pass includes everything archived before the promotion.
    const isPromoted = existsSync(trigger)
    const { cluster: wanted, allowInconsistent } = isPromoted
      ? parseRequest(await readFile(trigger, 'utf8'))
      : {}
    const problem = await poll(isPromoted, wanted).then(() => null, toStorageError)
    if (problem !== null && FATAL_ERRORS.includes(problem.name)) throw problem
    const { reachedMs } = standby
    const state = reachedMs === null ? 'waiting for a restore point' : `current to ${isoTime(reachedMs)}`
    const text =
      problem === null
        ? `standby: ${state}`
        : `standby: ${state}; cannot follow the archive: ${problem.message}`
    const isProblem = problem !== null || reachedMs === null
    if (
      text !== reported.text &&
      (isProblem || reported.isProblem || performance.now() - reported.atMs >= LINE_MS)
    ) {
      context.writeError(`${text}\n`)
      reported = { text, atMs: performance.now(), isProblem }
    }
    const refusal = isPromoted ? tracker.refusal(wanted) : null
    if (refusal !== null) await refuse(refusal)
    else if (isPromoted && reachedMs !== null && standby.hasFailedCut && allowInconsistent !== true)
      await refuse(`at ${isoTime(reachedMs)}, ${NO_CUT}; --allow-inconsistent promotes that state`)
    else if (isPromoted && reachedMs !== null) {
      const stale = problem === null ? '' : `warning: later writes may be missing: ${problem.message}\n`
      const inconsistent = standby.lacksCut ? `warning: ${NO_CUT}\n` : ''
      return { reachedMs, warnings: tracker.warnings + stale + inconsistent }
    }
    const endMs = performance.now() + STORE_POLL_MS
    while (performance.now() < endMs && (isPromoted || !existsSync(trigger))) await delay(FILE_POLL_MS)
  }
}
