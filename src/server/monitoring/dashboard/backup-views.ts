/**
 * Turns the backup status of all nodes into the rows of the dashboard's Backups card. Pure.
 *
 * Only the proof describes what a store holds now, so no other row calls a backup sound.
 */
import { redactText } from '../../../base/display/redaction.ts'
import { showDuration } from '../../../base/display/show-quantity.ts'
import type { BackupView } from '../../../dashboard/state.ts'
import { timeOfName } from '../../backup/format/backup-name.ts'
import { describeLoss, NO_LEADER } from '../../backup/service/backup-findings.ts'
import type { ProofStatus } from '../../backup/service/backup-status.ts'
import { describeProof, proofStateOf } from '../../backup/service/describe-proof.ts'
import type { NodeStatus } from '../node-status.ts'

/** The proofs by their location. */
type Proofs = ReadonlyMap<string, ProofStatus & { readonly node: string }>

/** `leader` is the node that leads the control group, or null. */
export function backupViews(statuses: readonly NodeStatus[], leader: string | null): readonly BackupView[] {
  const proofs: Proofs = new Map(
    statuses.flatMap(({ nodeId: node, backup }) =>
      backup?.proof && backup.schedule
        ? [[backup.schedule.location, { ...backup.proof, node }] as const]
        : [],
    ),
  )
  const runs = statuses
    .flatMap((status) => runViews(status, proofs))
    .sort((left, right) => Number(right.times[0]?.timeMs) - Number(left.times[0]?.timeMs))
  const archives = statuses.flatMap((status) => archiveViews(status, proofs))
  const stored = proofs.size > 0 ? proofViews(proofs) : unknownViews(statuses, leader)
  const views = [...statuses.flatMap(lossViews), ...stored, ...archives, ...runs, ...scheduleViews(statuses)]
  return views.map((view) => ({ ...view, location: redactText(view.location) }))
}

function lossViews({ nodeId: node, backup }: NodeStatus): readonly BackupView[] {
  if (!backup?.loss || backup.schedule === null) return []
  const { loss, schedule } = backup
  const times = time('Noticed', loss.foundMs)
  return [
    {
      node,
      state: 'lost',
      location: schedule.location,
      times,
      storedBytes: null,
      detail: describeLoss(loss),
    },
  ]
}

/** Stands in for the proof of a scheduled location. It says why there is none, and names the newest backup that a node remembers. */
function unknownViews(statuses: readonly NodeStatus[], leader: string | null): readonly BackupView[] {
  const [scheduled] = statuses.flatMap(({ backup }) => backup?.schedule ?? [])
  if (scheduled === undefined) return []
  const known = statuses
    .flatMap(({ backup }) => backup?.lastKnownBackup ?? [])
    .sort()
    .at(-1)
  const reason = whyNoProof(statuses, leader)
  return [
    {
      node: leader ?? '',
      state: 'unknown',
      location: scheduled.location,
      times: time('Backup taken', known === undefined ? null : timeOfName(known)),
      storedBytes: null,
      detail: known === undefined ? reason : `${reason}; the last known backup is ${known}`,
    },
  ]
}

function whyNoProof(statuses: readonly NodeStatus[], leader: string | null): string {
  if (leader === null) return NO_LEADER
  const status = statuses.find(({ nodeId }) => nodeId === leader)
  if (status === undefined) return `the control leader, ${leader}, does not respond`
  return status.backup?.schedule
    ? 'the control leader has not found a backup in the store yet'
    : `the control leader, ${leader}, has no backup-to, so no node takes or checks backups`
}

function proofViews(proofs: Proofs): readonly BackupView[] {
  return [...proofs].map(([location, proof]) => ({
    node: proof.node,
    state: proofStateOf(proof),
    location,
    times: [...time('Backup taken', timeOfName(proof.backup)), ...time('Proof dates from', proof.provenMs)],
    storedBytes: null,
    detail: describeProof(proof).join('; '),
  }))
}

function archiveViews({ nodeId: node, backup }: NodeStatus, proofs: Proofs): readonly BackupView[] {
  if (backup?.archive?.isArchiver !== true || backup.schedule === null) return []
  const { problem, restorableUntilMs, storedBytes, intervalMs } = backup.archive
  const { location } = backup.schedule
  // An idle archiver writes nothing, so only the proof may notice that the store has failed.
  const proof = proofs.get(location)
  const proofState = proof === undefined || restorableUntilMs === null ? 'unknown' : proofStateOf(proof)
  const isProven = proofState === 'sound'
  const doubt = proofState === 'unverified' ? 'unverified' : 'unknown'
  const state = problem !== null ? 'lagging' : isProven ? 'archiving' : doubt
  const detail = `log archive, every ${showDuration(intervalMs)}${problem === null ? '' : `; ${problem}`}`
  const times = time(isProven ? 'Restorable up to' : 'Archived up to', restorableUntilMs)
  return [{ node, state, location, times, storedBytes, detail }]
}

/** A node knows only the backups that it made since it started. */
function runViews({ nodeId: node, backup }: NodeStatus, proofs: Proofs): readonly BackupView[] {
  const { running, failure, last } = backup ?? {}
  const views: BackupView[] = []
  if (running) {
    const { location, startedMs, storedBytes, phase, records } = running
    const detail = `${phase}, ${records} records`
    views.push({ node, state: 'running', location, times: time('Started', startedMs), storedBytes, detail })
  }
  if (failure) {
    const { location, failedMs, message, hint } = failure
    const detail = `${message}. ${hint}`
    views.push({
      node,
      state: 'failed',
      location,
      times: time('Failed', failedMs),
      storedBytes: null,
      detail,
    })
  }
  if (last) {
    const { location, madeMs, storedBytes, name, isFull, problem } = last
    const newest = proofs.get(location)?.backup
    const notes = [
      name,
      isFull ? 'full' : 'incremental',
      problem,
      newest === undefined && 'not checked since',
    ]
    const detail = notes.filter(Boolean).join(', ')
    // If the newest backup in the store is another one, this one has been superseded or deleted.
    if (newest === undefined || newest === name)
      views.push({
        node,
        state: 'written',
        location,
        times: time('Backup taken', madeMs),
        storedBytes,
        detail,
      })
  }
  return views
}

/** Nodes with the same schedule share a row. */
function scheduleViews(statuses: readonly NodeStatus[]): readonly BackupView[] {
  const schedules = statuses.flatMap(({ nodeId, backup }) =>
    backup?.schedule ? { nodeId, ...backup.schedule } : [],
  )
  const groups = Map.groupBy(schedules, ({ location, intervalMs }) => `${intervalMs} ${location}`)
  return [...groups.values()].map((same) => {
    const [{ location, intervalMs }] = same as [(typeof same)[number]]
    const node = same.map(({ nodeId }) => nodeId).join(', ')
    const detail = `every ${showDuration(intervalMs)}`
    return { node, state: 'scheduled', location, times: [], storedBytes: null, detail }
  })
}

function time(label: string, timeMs: number | null): BackupView['times'] {
  return timeMs === null ? [] : [{ label, timeMs }]
}
