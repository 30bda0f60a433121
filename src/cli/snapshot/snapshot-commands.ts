/** The implementations of the `holdfast snapshot` subcommands. */
import { type StorageError, storageError } from '../../base/errors/errors.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import { reportError } from '../../cli-support/report-error.ts'
import { openForReading } from '../../cli-support/target/open-for-reading.ts'
import { storeUrl } from '../../cli-support/target/store-location.ts'
import { parseDuration } from '../../runtime/options/quantities.ts'
import type {
  GarbageReport,
  RestoreInfo,
  SnapshotDetails,
  SnapshotInfo,
} from '../../server/tables/call/snapshot-info.ts'
import { DEFAULT_DATABASE } from '../../state/tables/common/default-database.ts'
import {
  qualified,
  renderGarbage,
  renderJobs,
  renderSnapshot,
  renderSnapshots,
  sizeOf,
} from './render-snapshots.ts'
import { type SessionFlags, SnapshotSession } from './snapshot-session.ts'

export type SnapshotFlags = SessionFlags & {
  readonly database?: string
  readonly description?: string
  readonly ttl?: string
  readonly from?: string
  readonly to?: string
  readonly toDatabase?: string
  readonly dryRun?: true
}

export type SnapshotAction =
  'create' | 'list' | 'describe' | 'drop' | 'pin' | 'unpin' | 'restore' | 'jobs' | 'wait' | 'cancel' | 'gc'
type Run = (session: SnapshotSession, args: readonly string[], flags: SnapshotFlags) => Promise<void>

/** These also work on a closed data directory. The others need the store and the key that only its application configures. */
const READING_ACTIONS: readonly SnapshotAction[] = ['list', 'describe', 'jobs']

const ACTIONS: Readonly<Record<SnapshotAction, Run>> = {
  async create(session, args, { database = DEFAULT_DATABASE, description = '' }) {
    const {
      id,
      name,
      collection: table,
    } = await session.ask<SnapshotInfo>('create', database, ...args, description)
    const snapshot = await session.follow(
      () => session.ask<SnapshotDetails>('describe', database, table, String(id)),
      ({ state, problem }) => (state === 'PENDING' && problem === '' ? 'exporting' : null),
    )
    if (snapshot.state === 'MISSING')
      throw storageError('snapshotCorrupt', {
        message: `snapshot ${name} was exported, but this node does not find it at ${snapshot.url}`,
      })
    const detail =
      snapshot.state === 'COMMITTED'
        ? `${sizeOf(snapshot)} at ${snapshot.url}`
        : 'exporting in the background'
    session.print(snapshot, `created snapshot ${name} of ${qualified(snapshot)}: ${detail}`)
    if (snapshot.problem === '') return
    throw storageError('serviceFailed', {
      message: `the export is failing: ${snapshot.problem}`,
      hint: 'The snapshot is kept in the cluster and its export is retried. holdfast snapshot list shows its state.',
    })
  },
  async list(session, args, { database }) {
    const found = await session.ask<SnapshotInfo[]>(
      'list',
      ...(args.length === 0 ? [] : [database ?? DEFAULT_DATABASE, ...args]),
    )
    const snapshots = found.filter((snapshot) => database === undefined || snapshot.database === database)
    session.print(snapshots, renderSnapshots(snapshots))
  },
  async describe(session, args, { database = DEFAULT_DATABASE }) {
    const snapshot = await session.ask<SnapshotDetails>('describe', database, ...args)
    session.print(snapshot, renderSnapshot(snapshot))
  },
  async drop(session, args, { database = DEFAULT_DATABASE }) {
    const dropped = await session.ask<boolean>('drop', database, ...args)
    session.print(
      { dropped },
      dropped
        ? `dropped snapshot ${args[1]}`
        : `table ${args[0]} has no snapshot ${args[1]}; nothing to drop`,
    )
  },
  async pin(session, args, { database = DEFAULT_DATABASE, ttl = '0s' }) {
    const ttlMs = parseDuration(ttl)
    if (ttlMs === null)
      throw usageError('pin', `--ttl ${ttl} is not a duration; use a form such as 90s, 12h or 7d`)
    const pin = await session.ask<number>('pin', database, ...args, String(Math.ceil(ttlMs / 1_000)))
    session.print({ pin }, `pinned snapshot ${args[1]}; release it with: holdfast snapshot unpin ${pin}`)
  },
  async unpin(session, args) {
    const unpinned = await session.ask<boolean>('unpin', ...args)
    session.print(
      { unpinned },
      unpinned ? `removed pin ${args[0]}` : `there is no pin ${args[0]}; nothing to remove`,
    )
  },
  async restore(session, args, { database = DEFAULT_DATABASE, from, to = args[0], toDatabase = database }) {
    if (to === undefined || args.length !== (from === undefined ? 2 : 0))
      throw usageError('restore', 'give either a table and a snapshot name, or --from URL with --to NAME')
    if (from === undefined) await session.restore('restore', database, ...args, toDatabase, to)
    else await session.restore('restoreurl', storeUrl(from, session.context), toDatabase, to)
  },
  async jobs(session) {
    const jobs = await session.ask<RestoreInfo[]>('jobs')
    session.print(jobs, renderJobs(jobs))
  },
  async wait(session, args) {
    // Request the job once first, to fail immediately if no node answers; `followRestore` would keep retrying.
    const { id } = await session.ask<RestoreInfo>('job', ...args)
    await session.followRestore(id)
  },
  async cancel(session, args) {
    const job = await session.ask<RestoreInfo>('cancel', ...args)
    session.print(job, `restore job ${job.id} has ended: ${job.reason}`)
  },
  async gc(session, _args, { dryRun }) {
    const report = await session.ask<GarbageReport>('gc', ...(dryRun === true ? ['DRYRUN'] : []))
    session.print(report, renderGarbage(report))
  },
}

export async function runSnapshotCommand(
  action: SnapshotAction,
  args: readonly string[],
  flags: SnapshotFlags,
  context: CommandContext,
): Promise<number> {
  try {
    const node = READING_ACTIONS.includes(action) ? await openForReading(flags, context) : null
    const session = new SnapshotSession(flags, context, node?.target)
    try {
      await ACTIONS[action](session, args, flags)
    } finally {
      await node?.close()
    }
    return EXIT_OK
  } catch (thrown) {
    reportError(context, `snapshot ${action}`, thrown)
    return EXIT_FAILED
  }
}

function usageError(action: SnapshotAction, message: string): StorageError {
  return storageError('invalidConfiguration', { message, hint: `See holdfast snapshot ${action} --help.` })
}
