/**
 * Executes a round on the best thread. The rows of a table are on the views' thread, so a round that reads rows is sent there
 * whole. It runs on the node's thread if it reads none, is large, or finds no ready view on this node, and then fetches each
 * read from some replica (store/gateway-store.ts).
 *
 * Failure model: writes nothing. An error of a member rejects only a round that is not shared.
 */

import type { CancelSignal } from '../../../base/cancellation.ts'
import { showSize } from '../../../base/display/show-quantity.ts'
import { clockOffsetOf } from '../../../env/clock.ts'
import {
  executeRound,
  hasCalls,
  type MemberLimits,
  planFrames,
  type Round,
  type RoundOutput,
} from '../../../state/tables/executor/execute-round.ts'
import type { RowOperation } from '../../../state/tables/executor/program.ts'
import { FilterError } from '../../../state/tables/filter/filter-error.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import type { RoundRequest, ViewReply } from '../../views/view-messages.ts'
import type { ReadContext } from '../call/call.ts'
import { prefetchKeys, VIEW_BYTES_MAX } from '../statements/run-statements.ts'
import { GatewayStore, runOnGateway } from '../store/gateway-store.ts'
import type { ShardAttempt } from '../store/shard-attempt.ts'

export type RoundRun = {
  readonly round: Round
  /** One for each store. If a member depends on its rows or schema, it `isRead` and must have its sequence. */
  readonly attempts: readonly ShardAttempt<ReadContext>[]
  readonly bytes: number
  /** Members of several callers share the round, so a slow or failing one is declined. */
  readonly isShared: boolean
  /** Sends a request to this node's views. */
  readonly reader: Pick<ReadContext['reader'], 'run'>
  /** Stops a round that is not shared, once its caller has given up. */
  readonly signal: CancelSignal | undefined
}

/** The memory that the rows of a shared round may take without a lease. */
const SHARED_BYTES_MAX = 8 * 1024 * 1024
/** The same for a round of procedure calls, which has no other thread to fall back on. */
const CALLS_BYTES_MAX = 32 * 1024 * 1024

/** Returns null if the schema has changed since the frames were planned, because their rows could erase a new field's values. */
export function runRound(run: RoundRun): Promise<RoundOutput | null> {
  const { round, attempts, isShared } = run
  const isCalling = hasCalls(round)
  if (!isCalling && (run.bytes > VIEW_BYTES_MAX / 2 || !attempts.some(isRead))) return runHere(run)
  const { clock } = (attempts[0] as ShardAttempt<ReadContext>).call
  const request: RoundRequest = {
    kind: 'round',
    round,
    isShared,
    shards: attempts.map(({ shard }) => shard),
    revisions: attempts.map(({ layout }) => layout.schema.revision ?? 0),
    nowMs: clock.wallMs(),
    clockOffsetMs: clockOffsetOf(clock),
    resultBytesMax: isCalling ? CALLS_BYTES_MAX : isShared ? SHARED_BYTES_MAX : VIEW_BYTES_MAX,
  }
  return run.reader.run(request, attempts, run.signal).then((reply) => {
    if (reply?.kind !== 'written') return isCalling ? endCalls(round, reply, isShared) : runHere(run)
    if (reply.failure !== undefined) throw new RequestError(reply.failure.kind, reply.failure)
    return reply.output
  })
}

function isRead(attempt: ShardAttempt<ReadContext>): boolean {
  return attempt.isRead
}

async function runHere({ round, attempts, isShared }: RoundRun): Promise<RoundOutput | null> {
  const read = attempts.filter(isRead)
  // On this thread, the gateway plans the statements before they join a round.
  const planned = planFrames(round, () => () => null)
  const stores = attempts.map((attempt) => new GatewayStore(attempt))
  // A filter is evaluated by some replica, without a limit. It must not hold the shards of other callers' tables meanwhile.
  const limits = attempts.length > 1 && round.frames.length > 1 ? declineFilters : declineInvalid
  const execute = (): Promise<RoundOutput> =>
    runOnGateway(executeRound(planned, stores, isShared ? limits : null), stores)
  if (read.length === 0) return execute()
  const operations = planned.frames.flatMap(({ members, stores: positions }) =>
    members.flatMap(({ statements }) =>
      statements.flatMap((one) =>
        one.operations.map((operation) => ({ ...operation, draft: positions[operation.draft] as number })),
      ),
    ),
  )
  // The check of the catalog overlaps the reads of the rows.
  const [output, ...areOutdated] = await Promise.all([
    prefetchKeys(operations, stores).then(execute),
    ...read.map((attempt) => attempt.isOutdated()),
  ])
  return areOutdated.includes(true) ? null : output
}

/** Procedures cannot run on the node's thread. An error makes the queue run each frame alone, and then its handle send each call alone. */
function endCalls({ frames }: Round, reply: ViewReply | null, isShared: boolean): null {
  if (reply === null || (reply.kind !== 'needsMemory' && !isShared)) return null
  const name = frames[0]?.members[0]?.batch?.calls[0]?.name
  throw new RequestError(
    'parameterTooLarge',
    `procedure '${name}' read or wrote more than ${showSize(CALLS_BYTES_MAX)} of rows, and changed nothing`,
  )
}

const declineInvalid: MemberLimits = function* (task) {
  try {
    return yield* task
  } catch (error) {
    if (error instanceof RequestError || error instanceof FilterError) return null
    throw error
  }
}

const declineFilters: MemberLimits = function* (task, member) {
  const hasFilter = member.statements.some(({ operations }) => operations.some(scansRows))
  return hasFilter ? null : yield* declineInvalid(task, member)
}

function scansRows(operation: RowOperation): boolean {
  const { kind } = operation
  return (
    'related' in operation ||
    kind === 'query' ||
    kind === 'count' ||
    kind === 'aggregate' ||
    ('selection' in operation && 'expression' in operation.selection)
  )
}
