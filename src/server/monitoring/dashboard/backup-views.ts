/**
 * Turns the backup status of all nodes into the rows of the dashboard's Backups card. Pure.
 *
 * Only the proof describes what a store holds now, so no other row calls a backup sound.
 */
import { redactText } from '../../../base/display/redaction.ts'
import { showDuration } from '../../../base/display/show-quantity.ts'
import type { BackupView } from '../../../dashboard/state.ts'
import { timeOfName } from '../../backup/format/backup-name.ts'
import type { ProofStatus } from '../../backup/service/backup-status.ts'
import { describeProof, proofStateOf } from '../../backup/service/describe-proof.ts'
import type { NodeStatus } from '../node-status.ts'

/** The proofs by their location. */
type Proofs = ReadonlyMap<string, ProofStatus & { readonly node: string }>

export function backupViews(statuses: readonly NodeStatus[]): readonly BackupView[] {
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
  return [...proofViews(proofs), ...archives, ...runs, ...scheduleViews(statuses)].map((view) => ({
    ...view,
    location: redactText(view.location),
  }))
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
  const isDoubtful = proof !== undefined && (proof.isDamaged || proof.problem !== null)
  const state = problem !== null ? 'lagging' : isDoubtful ? 'unknown' : 'archiving'
  const detail = `log archive, every ${showDuration(intervalMs)}${problem === null ? '' : `; ${problem}`}`
  const times = time(isDoubtful ? 'Archived up to' : 'Restorable up to', restorableUntilMs)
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
