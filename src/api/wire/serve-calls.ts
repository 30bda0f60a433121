/**
 * The node's side of `connect()`: decodes a HOLDFAST.CALL, executes its operation as the connection's user and encodes the outcome.
 *
 * Failure model: every error, including malformed input, becomes the outcome of its call and leaves the connection usable.
 */

import { Buffer } from 'node:buffer'
import type { ByteString } from '../../base/bytes.ts'
import { StorageError, storageError } from '../../base/errors/errors.ts'
import type { CallHandlerFactory } from '../../redis/call-handler.ts'
import type { TableEntry } from '../../redis/command-table.ts'
import { type ParsedCall, parseDurationMs } from '../../redis/commands/holdfast-call.ts'
import { REDIS_COMMANDS } from '../../redis/redis-commands.ts'
import type { RunningNode } from '../../server/node/node-options.ts'
import { type Action, describedTable, type OfTable } from '../../server/tables/call/call.ts'
import { TableReplaced } from '../../server/tables/commits/await-replacement.ts'
import { visibleLoads } from '../../server/tables/feeds/awaited-loads.ts'
import type { AuthenticatedContext } from '../../server/tables/service/call-dispatcher.ts'
import { shardKeyOf } from '../../state/tables/columns/sharding.ts'
import { DEFAULT_DATABASE } from '../../state/tables/common/default-database.ts'
import { Rejection } from '../../state/tables/executor/rejection.ts'
import { shardId } from '../../state/tables/shard/shard-records.ts'
import { decodeByteString, decodeValue, withEncoding } from '../../state/tables/values/value-codec.ts'
import { invalidArgument } from '../arguments.ts'
import { HoldfastError } from '../holdfast-error.ts'
import { fieldsOf } from '../operations/error-fields.ts'
import { createExecutor } from '../operations/executor.ts'
import { isDeduplicated } from '../operations/key-operations.ts'
import { type NodeOperations, OPERATIONS } from '../operations/table.ts'
import {
  CALL_BYTES_MAX,
  type FailureVerdict,
  type Hello,
  type Outcome,
  type TablePlacement,
} from './protocol.ts'

/**
 * The decoder's memory budget for one call (value-codec.ts). It allows about 400,000 rows of a few fields, and at most a few
 * hundred megabytes of heap.
 */
const DECODING_BUDGET = 8_000_000

export function serveCalls(node: RunningNode, toStoreUrl: (text: string) => string): CallHandlerFactory {
  return ({ principal, origin, keys, wallMs }) => {
    const execute = createExecutor({ node, toStoreUrl, principal, origin, keys })
    /** Answers the messages of the transport itself. */
    const answer = async (call: ParsedCall): Promise<unknown> => {
      const { operation, database } = call
      if (operation === 'hello') return hello(wallMs())
      if (operation === 'probe') return probe(node)
      if (operation === 'loads')
        return visibleLoads(node.awaitedLoads(), database || DEFAULT_DATABASE, principal)
      if (operation !== 'placement') throw unknownOperation(operation)
      return placementOf(node, database, decodeArguments(call)[0], { principal, origin })
    }
    return (call, signal, lease, refusal, respond) => {
      const { operation, bytes, requestId, database } = call
      // The report is JSON, because `holdfast/client` reads it too and does not load the value codec.
      if (operation === 'report')
        return void node.healthProbe
          .report(parseDurationMs(call.chunks[0]))
          .then((report) => respond(JSON.stringify(report)))
      let result: Promise<unknown>
      try {
        if (refusal !== null) throw refusal
        const options = { bytes, acceptsEncoded: true, database, requestId, signal, lease }
        result = Object.hasOwn(OPERATIONS, operation)
          ? execute(operation as keyof NodeOperations, decodeArguments(call), options)
          : answer(call)
      } catch (error) {
        return respond(encodeFailure(error))
      }
      void result.then(
        (value) => respond(encodeResult(value)),
        (error: unknown) => respond(encodeFailure(error)),
      )
    }
  }
}

function decodeArguments({ chunks, bytes: length }: ParsedCall): readonly unknown[] {
  if (length > CALL_BYTES_MAX)
    throw invalidArgument(`a call has at most ${CALL_BYTES_MAX} bytes; split it`, { kind: 'requestTooLarge' })
  const args =
    chunks.length === 1
      ? decodeByteString(chunks[0] as ByteString, DECODING_BUDGET)
      : decodeValue(joined(chunks, length), DECODING_BUDGET)
  // Limit the number of arguments, because they are spread onto the call stack.
  if (!Array.isArray(args) || args.length > 16) throw invalidArgument('the arguments must be a short array')
  return args
}

function joined(chunks: readonly ByteString[], length: number): Buffer {
  const bytes = Buffer.allocUnsafe(length)
  let at = 0
  for (const chunk of chunks) at += bytes.write(chunk, at, 'latin1')
  return bytes
}

function encodeResult(result: unknown): ByteString {
  try {
    return withEncoding(['answered', result] satisfies Outcome, latin1Of)
  } catch (error) {
    return encodeFailure(error)
  }
}

function encodeFailure(error: unknown): ByteString {
  const fields = { ...fieldsOf(error), ...(error instanceof Rejection && ({ isFinal: true } as const)) }
  return withEncoding([verdictOf(error), fields] satisfies Outcome, latin1Of)
}

function latin1Of(bytes: Buffer, length: number): ByteString {
  return bytes.latin1Slice(0, length)
}

function verdictOf(error: unknown): FailureVerdict {
  if (!(error instanceof StorageError) || error.cause instanceof TableReplaced) return 'rejected'
  if (error.name === 'outcomeUnknown' || error.name === 'partlyWritten') return 'unknown'
  // Every node would give the same answer, and the client's retries would delay its other calls.
  if (error.name === 'collectionRebuilding' || error.name === 'rebuildAborted') return 'rejected'
  return error.type === 'temporary' ? 'unavailable' : 'rejected'
}

function unknownOperation(name: string): HoldfastError {
  return new HoldfastError({
    code: 'unimplemented',
    message: `this node has no operation '${name.slice(0, 64)}'`,
    hint: 'Upgrade the cluster to the version of the library.',
  })
}

/** Resolves if the node reaches a quorum of the control group or of a data group. */
async function probe(node: RunningNode): Promise<void> {
  await Promise.any([node.access.read(), node.healthProbe.reachDataGroup()]).catch((cause: unknown) => {
    throw storageError('groupUnavailable', { message: 'the node cannot reach a quorum', cause })
  })
}

function placementOf(
  node: RunningNode,
  database: string,
  name: unknown,
  caller: AuthenticatedContext,
): Promise<TablePlacement> {
  if (typeof name !== 'string') throw invalidArgument('a table name must be a string')
  const find: Action<OfTable, TablePlacement> = async (call, target) => {
    const { id, schema, shardCount } = await describedTable(call, target)
    return {
      shardKey: shardKeyOf(schema)?.name ?? null,
      groups: Array.from({ length: shardCount }, (_, number) =>
        call.router.groupOf(shardId({ collection: id, number })),
      ),
    }
  }
  return node.tables.run('DescribeCollection', { database, name }, find, caller)
}

let tables: Pick<Hello, 'operations' | 'commands'> | undefined

function hello(timeMs: number): Hello {
  tables ??= {
    operations: Object.fromEntries(Object.entries(OPERATIONS).map(([name, { retry }]) => [name, retry])),
    commands: Object.fromEntries(
      REDIS_COMMANDS.entries
        .flatMap((entry) => [
          entry as TableEntry,
          ...((entry as TableEntry).subcommandsByName?.values() ?? []),
        ])
        .filter(
          ({ run, mayBlock, subcommandsByName }) => run === null && !mayBlock && subcommandsByName === null,
        )
        .map((entry) => [entry.info.name, entry.isRead ? 'read' : isDeduplicated(entry) ? 'once' : 'unsafe']),
    ),
  }
  return { ...tables, timeMs }
}
