/** The gateway's side of a read-only transaction. One replica holds its snapshot (read-snapshots.ts), and any node serves its calls. */

import type { ByteString } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { integerBetween, isString, listOf, optional, tupleOf } from '../../../base/json/json-shape.ts'
import { randomHex } from '../../../env/random.ts'
import { type Action, type Call, describedTable, type OfTable } from '../../../server/tables/call/call.ts'
import { snapshotRequest } from '../../../server/tables/reader/open-snapshot.ts'
import { requireLoaded } from '../../../server/tables/reads/read-rows.ts'
import { BriefReader, NOT_BRIEF } from '../../../server/tables/service/brief-reads.ts'
import { crossShardError } from '../../../state/tables/catalog/shard-rule.ts'
import { SHARDS_MAX, type Table, tableWithId } from '../../../state/tables/catalog/tables.ts'
import { bucketOf, type ShardValues } from '../../../state/tables/columns/sharding.ts'
import { tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { parseShardId, shardId } from '../../../state/tables/shard/shard-records.ts'
import { invalidArgument } from '../../arguments.ts'
import type { OperationContext } from '../context.ts'
import { type RowOperations, rowOperations } from '../row-operations.ts'
import type { ReadClient, ServiceClient } from '../service-client.ts'
import { valuesOfRead } from './read-options.ts'
import { snapshotReader } from './snapshot-reader.ts'

/** `name`, `collection` and `shardValue` are those of the first read, which chose the group. */
export type ReadToken = {
  readonly id: string
  readonly name: string
  readonly collection: number
  /** Set by a caller that recovers from `crossGroup`, so that its reads do not pin the key slots. */
  readonly expectsGroups?: true
  readonly shardValue?: string
  /** Set if the token covers all shards of its table: a shard and the snapshot of each further group. */
  readonly others?: readonly (readonly [shard: number, id: string])[]
}

/** `result` is that of the first read, or null if the client must send that read with `readAt`. */
export type OpenedRead = readonly [token: ReadToken, result: unknown]

export type ReadOnlyOperations = {
  /**
   * Takes a snapshot of all tables in the group of the first read, and runs that read if it is given and brief. Null if that
   * read of a sharded table can match no row. An export passes `'everyShard'` instead of a read, and gets a snapshot of each
   * group that has a shard of the table. The client sends a read with relations again, with the token.
   */
  openRead(
    name: string,
    operation?: keyof RowOperations | 'everyShard' | 'related',
    args?: readonly unknown[],
  ): Promise<OpenedRead | null>
  /** `args` are those of `operation` after the name. */
  readAt(
    token: ReadToken,
    operation: keyof RowOperations,
    name: string,
    args: readonly unknown[],
  ): Promise<unknown>
  closeRead(token: ReadToken): Promise<void>
}

const areOthers = optional(listOf(tupleOf(integerBetween(1, SHARDS_MAX - 1), isString)))

export function readOnlyOperations({ tables: caller }: OperationContext): ReadOnlyOperations {
  const { forwardsReads } = caller
  return {
    openRead(name, operation, args = [{}]) {
      const open: Action<OfTable, OpenedRead | null> = async (call, target) => {
        const table = await describedTable(call, target)
        requireLoaded(table)
        if (operation === 'everyShard') return [await openEveryGroup(call, table, name), null] as const
        if (!Array.isArray(args)) throw invalidArgument('the arguments of a read must be an array')
        const shardValues = valuesOfRead(table.schema, operation ?? 'count', args)
        const error = crossShardError([{ table, shardValues }])
        if (error !== null) throw error
        if (shardValues?.length === 0) return null
        const first = {
          name,
          collection: table.id,
          ...(shardValues && { shardValue: shardValues[0] as string }),
        }
        const id = await call.openSnapshot(shardOf(first), () => randomHex(call.random, 16), call.signal)
        const token = { id, ...first }
        if (operation === undefined || operation === 'related') return [token, null] as const
        // A client that cancelled this call would never get the token to close its snapshot. So it cannot cancel, and the
        // read has the limits of a batch.
        const reader = new BriefReader(tokenReader(call, token, table, target))
        const read: ServiceClient['read'] = (_method, _name, action) => action({ ...call, reader }, table)
        try {
          return [token, await runOperation({ read, forwardsReads }, operation, name, args)] as const
        } catch (failure) {
          if (failure === NOT_BRIEF) return [token, null] as const
          await close(call, token)
          throw failure
        }
      }
      return caller.run('Query', name, open, args)
    },
    async readAt(token, operation, name, args) {
      const read: ServiceClient['read'] = (method, _name, action, input) =>
        caller.run(
          method,
          name,
          async (call, target) => {
            const table = await describedTable(call, target)
            const shardValues = valuesOfRead(table.schema, operation, args)
            if (token?.others === undefined) requireCovered(call, token, table, shardValues)
            if (shardValues?.length === 0) return action(call, table)
            return action({ ...call, reader: tokenReader(call, token, table, target) }, table)
          },
          input,
        )
      return runOperation({ read, forwardsReads }, operation, name, args)
    },
    closeRead: (token) => caller.run('Query', token?.name, (call) => close(call, token)),
  }
}

async function openEveryGroup(call: Call, table: Table, name: string): Promise<ReadToken> {
  const { shards } = tableLayoutOf(table)
  const groups = shards.map((shard) => call.router.groupOf(shard))
  const opened: [number, string][] = []
  for (const [number, shard] of shards.entries())
    if (groups.indexOf(groups[number] ?? null) === number)
      opened.push([number, await call.openSnapshot(shard, () => randomHex(call.random, 16), call.signal)])
  const [[, id], ...others] = opened as [[number, string]]
  return { id, name, collection: table.id, others, expectsGroups: true }
}

function runOperation(
  client: Omit<ReadClient, 'targetOf'>,
  operation: keyof RowOperations,
  name: string,
  args: readonly unknown[],
): Promise<unknown> {
  const operations = rowOperations(client)
  if (typeof operation !== 'string' || !Object.hasOwn(operations, operation) || !Array.isArray(args))
    throw invalidArgument(`a read-only transaction reads with ${Object.keys(operations).join(', ')}`)
  return Reflect.apply(operations[operation], operations, [name, ...args.slice(0, 3)]) as Promise<unknown>
}

function firstShard(token: ReadToken): string {
  if (
    typeof token?.id !== 'string' ||
    typeof token.name !== 'string' ||
    !Number.isSafeInteger(token.collection) ||
    token.collection < 0 ||
    !areOthers(token.others)
  )
    throw invalidArgument('the token of a read-only transaction is not valid')
  return shardOf(token)
}

function shardOf({ collection: table, shardValue }: Omit<ReadToken, 'id'>): string {
  return shardId({ collection: table, number: typeof shardValue === 'string' ? bucketOf(shardValue) : 0 })
}

export function requireCovered(call: Call, token: ReadToken, table: Table, shardValues: ShardValues): void {
  const first = tableWithId(call.catalog.known, parseShardId(firstShard(token)).collection) ?? table
  const opened = {
    table: first,
    shardValues: typeof token.shardValue === 'string' ? [token.shardValue] : null,
  }
  const error = crossShardError([opened, { table, shardValues }])
  if (error === null) return
  if (first.temporary === undefined) throw error
  throw storageError('transactionExpired', {
    message: `table '${token.name}' was rebuilt during the read-only transaction`,
  })
}

async function close(call: Call, token: ReadToken): Promise<void> {
  for (const [shard, id] of snapshotsOf(token))
    await call.reader.ask(shard, snapshotRequest(id, 'close'), false, call.signal)
}

/** Pairs the ID of each snapshot with a shard of its group. */
function snapshotsOf(token: ReadToken): (readonly [shard: ByteString, id: string])[] {
  const first = firstShard(token)
  const { collection, id, others = [] } = token
  return [[first, id], ...others.map(([number, other]) => [shardId({ collection, number }), other] as const)]
}

/** Returns the ID of the token's snapshot of the shard's group. Throws if it has none. */
export function requireSnapshotId(
  { crossSlotCalls, router }: Call,
  token: ReadToken,
  table: Table,
  shard: ByteString,
): string {
  const first = firstShard(token)
  if (token.expectsGroups !== true)
    crossSlotCalls.observe([
      { table: token.name, shard: first },
      { table: table.name, shard },
    ])
  const id = snapshotsOf(token).find(([own]) => router.groupOf(own) === router.groupOf(shard))?.[1]
  if (id !== undefined) return id
  throw storageError('crossGroup', {
    message: `a read-only transaction reads one group, but ${token.name} and ${table.name} span several`,
  })
}

function tokenReader(call: Call, token: ReadToken, table: Table, target: OfTable): Call['reader'] {
  firstShard(token)
  return snapshotReader(call, [table], [target], (shard) => requireSnapshotId(call, token, table, shard))
}
