/** Starts a backup on a running node and reports its progress until it ends. */

import { setTimeout as delay } from 'node:timers/promises'
import { isoTime } from '../../base/display/iso-time.ts'
import { errorNameOfCode } from '../../base/errors/error-catalogue.ts'
import { storageError, toStorageError } from '../../base/errors/errors.ts'
import { CONTROL_GROUP } from '../../base/ids.ts'
import { askNode, type NodeTarget } from '../../cli-support/ask-node.ts'
import type { CreateFlags } from '../../cli-support/backup/backup-flags.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import { askStatus as askNodeStatus } from '../../cli-support/fetch-status.ts'
import { findNode, findStatus } from '../../cli-support/find-node.ts'
import type { NodeFlags } from '../../cli-support/node-flags.ts'
import { reportError } from '../../cli-support/report-error.ts'
import { showBytes } from '../../cli-support/show-values.ts'
import { prepareDestination } from '../../cli-support/target/store-location.ts'
import { showDuration } from '../../runtime/options/quantities.ts'
import type { ArchiveStatus } from '../../server/backup/archive/archive-status.ts'
import { describeLoss, lossAction, NO_LEADER } from '../../server/backup/service/backup-findings.ts'
import type {
  BackupStatus,
  FinishedBackup,
  RunningBackup,
} from '../../server/backup/service/backup-status.ts'
import { describeProof, proofStateOf } from '../../server/backup/service/describe-proof.ts'
import { NO_CUT } from '../../server/routing/cut/cut-coordinator.ts'

/** The threshold of the alert HoldfastArchiveLagging. */
const LAG_MS_MAX = 60_000
const POLL_MS = 250
/** The interval between progress lines when the output is not a terminal. */
const LINE_MS = 10_000

export async function createOnNode(flags: CreateFlags, context: CommandContext): Promise<number> {
  try {
    const target = await findNode(flags, context)
    const words = ['HOLDFAST.BACKUP', 'CREATE']
    if (flags.to !== undefined) words.push('TO', await prepareDestination(flags.to, target.address, context))
    if (flags.full === true) words.push('FULL')
    const attempt = Number(await askNode(target, words))
    const made = await untilMade(target, attempt, context)
    context.write(renderFinished(made))
    return EXIT_OK
  } catch (thrown) {
    reportError(context, 'backup failed', thrown)
    return EXIT_FAILED
  }
}

export async function showBackupStatus(flags: NodeFlags, context: CommandContext): Promise<number> {
  try {
    const own = await askStatus(await findNode(flags, context))
    const needsLeader = own?.schedule && own.runsSchedule !== true && own.proof === undefined
    const leader = needsLeader ? await askLeader(flags, context) : null
    const status =
      own !== null && leader !== null && typeof leader !== 'string' ? withFindingsOf(leader, own) : own
    context.write(renderBackupStatus(status))
    if (typeof leader === 'string') context.write(`proof: UNKNOWN: ${leader}\n`)
    return status === null || typeof leader === 'string' || needsAttention(status) ? EXIT_FAILED : EXIT_OK
  } catch (thrown) {
    reportError(context, 'cannot get the backup status', thrown)
    return EXIT_FAILED
  }
}

function needsAttention({ failure, loss, proof, archive }: BackupStatus): boolean {
  if (failure !== null || loss !== undefined || (archive !== undefined && isLagging(archive))) return true
  return proof !== undefined && (proof.isDamaged || proof.problem !== null)
}

/** Only the control leader runs the schedule and checks the store. Returns its status, or the reason why that is unknown. */
async function askLeader(flags: NodeFlags, context: CommandContext): Promise<BackupStatus | string> {
  try {
    const { status, tls } = await findStatus(flags, context)
    const leaderId = status.groups.find(({ gid }) => gid === CONTROL_GROUP)?.leader
    const leader = status.nodes.find(({ id }) => id === leaderId)
    if (leader === undefined) return NO_LEADER
    if (leader.http === null) return `the control leader, ${leader.id}, has no HTTP port`
    const { backup } = (await askNodeStatus({ address: leader.http, who: `node ${leader.id}`, tls })).status
    return backup?.schedule ? backup : `the control leader, ${leader.id}, has no backup-to`
  } catch (error) {
    return `cannot ask the control leader: ${toStorageError(error).message}`
  }
}

function withFindingsOf({ proof, loss, failure }: BackupStatus, own: BackupStatus): BackupStatus {
  return { ...own, failure: own.failure ?? failure, ...(proof && { proof }), ...(loss && { loss }) }
}

async function untilMade(
  target: NodeTarget,
  attempt: number,
  context: CommandContext,
): Promise<FinishedBackup> {
  let reportedMs = performance.now()
  for (;;) {
    const status = await askStatus(target)
    if (status?.last?.attempt === attempt) return status.last
    if (status?.failure?.attempt === attempt) {
      const { code, message, hint } = status.failure
      throw storageError(errorNameOfCode(code) ?? 'internalError', { message, hint })
    }
    if (status?.running?.attempt !== attempt) {
      throw storageError('connectionLost', {
        message: 'the node restarted during the backup',
        hint: 'Run the command again: the backup resumes from the data already uploaded.',
      })
    }
    if (performance.now() - reportedMs >= LINE_MS) {
      context.writeError(`${renderRunning(status.running)}\n`)
      reportedMs = performance.now()
    }
    await delay(POLL_MS)
  }
}

async function askStatus(target: NodeTarget): Promise<BackupStatus | null> {
  return JSON.parse(await askNode(target, ['HOLDFAST.BACKUP', 'STATUS'])) as BackupStatus | null
}

export function renderBackupStatus(status: BackupStatus | null): string {
  if (status === null) return 'backups are disabled on this node\n'
  const { running, last, failure, schedule, archive, history, proof, loss } = status
  const isProven = proof !== undefined && proofStateOf(proof) === 'sound'
  const lines = [
    schedule === null
      ? 'no schedule'
      : `every ${showDuration(schedule.effectiveIntervalMs ?? schedule.intervalMs)} to ${schedule.location}`,
    ...(history?.parent
      ? [`history: ${history.id}, branched from ${history.parent.id} because ${history.parent.reason}`]
      : []),
    ...(running === null ? [] : [`running: ${renderRunning(running)}`]),
    ...(last === null ? [] : [`last: ${renderFinished(last).trimEnd()}`]),
    ...(failure === null
      ? []
      : [`FAILED: ${failure.location}: ${failure.code} ${failure.message}`, `  ${failure.hint}`]),
    ...(loss === undefined ? [] : [`LOST: ${describeLoss(loss)}`, `  ${lossAction(loss)}`]),
    ...(proof === undefined ? [] : [`proof: ${describeProof(proof).join('\n  ')}`]),
    ...(archive === undefined ? [] : renderArchive(archive, isProven)),
  ]
  return `${lines.join('\n')}\n`
}

/** During a healthy upload, the archiver's lag is about one interval. */
function isLagging({ lagMs, intervalMs, isArchiver, problem }: ArchiveStatus): boolean {
  return lagMs > LAG_MS_MAX + (isArchiver && problem === null ? intervalMs : 0)
}

/** The archive can be restored only on a backup, so without a sound proof it is merely archived. */
function renderArchive(archive: ArchiveStatus, isProven: boolean): readonly string[] {
  const { intervalMs, isArchiver, restorableUntilMs, gap } = archive
  const overdue = isArchiver ? 'the upload is slow' : 'the control leader is not archiving'
  const problem = archive.problem ?? (isLagging(archive) ? overdue : null)
  const until =
    restorableUntilMs === null
      ? 'no restore point yet'
      : `${isProven ? 'restorable' : 'archived'} until ${isoTime(restorableUntilMs)}`
  return [
    `archive: every ${showDuration(intervalMs)}; ${isArchiver ? until : 'the control leader archives and has the details'}`,
    ...(problem === null ? [] : [`  LAGGING: ${problem}`]),
    ...(gap === null ? [] : [`  last gap: before ${isoTime(gap.timeMs)}, because ${gap.reason}`]),
  ]
}

function renderRunning({ phase, records, storedBytes, location }: RunningBackup): string {
  return `${phase}: ${records} records read, ${showBytes(storedBytes)} written to ${location}`
}

function renderFinished(made: FinishedBackup): string {
  const { name, isFull, records, storedBytes, tookMs, location, removed, problem } = made
  const kind = isFull ? 'full' : 'incremental'
  const seconds = (tookMs / 1_000).toFixed(1)
  const gone = removed.length === 0 ? '' : `; ${removed.length} expired and deleted`
  const fault = problem === null ? '' : `\n  post-backup maintenance failed: ${problem}`
  const damage = made.damage === undefined ? '' : `\n  the previous backup is DAMAGED: ${made.damage}`
  const warning = made.isConsistent === false ? `\n  warning: ${NO_CUT}` : ''
  return `${name}: ${records} records, ${showBytes(storedBytes)} written (${kind}) in ${seconds} s to ${location}${gone}${damage}${fault}${warning}\n`
}
