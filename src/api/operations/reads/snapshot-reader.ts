/** Sends the requests of a read to snapshots of its shards (read-snapshots.ts), so that all of them see the same rows. */

import type { ByteString } from '../../../base/bytes.ts'
import { StorageError, storageError } from '../../../base/errors/errors.ts'
import { hasReason } from '../../../base/errors/reasons.ts'
import { randomHex } from '../../../env/random.ts'
import { type Call, databaseOf, type OfTable, readSignal } from '../../../server/tables/call/call.ts'
import { snapshotRequest } from '../../../server/tables/reader/open-snapshot.ts'
import { fingerprintOf } from '../../../server/tables/reader/read-snapshots.ts'
import type { SnapshotUse, ViewReply, ViewRequest } from '../../../server/views/view-messages.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { primaryKeyOf, type ScalarValue } from '../../../state/tables/columns/schema.ts'
import { tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { cellsIn } from '../../../state/tables/values/cells.ts'

/**
 * Reads `tables` from snapshots, on whichever nodes hold them. `targets` has the names under which the client knows the tables. `idOf`
 * returns the ID of a shard's snapshot, or refuses the shard.
 */
export function snapshotReader(
  call: Call,
  tables: readonly Table[],
  targets: readonly OfTable[],
  idOf: (shard: ByteString) => string,
): Call['reader'] {
  const { reader } = call
  const fingerprints = tables.map(fingerprintOf)
  const positionOf = (shard: ByteString): number =>
    tables.findIndex((table) => tableLayoutOf(table).shards.includes(shard))
  const useOf = (shard: ByteString): SnapshotUse => {
    const at = positionOf(shard)
    const target = targets[at] as OfTable
    const fingerprint = fingerprints[at] as string
    return {
      step: 'read',
      id: idOf(shard),
      database: databaseOf(call, target),
      name: target.name,
      fingerprint,
    }
  }
  const ask = async (shard: ByteString, request: ViewRequest): Promise<ViewReply> => {
    const asked = { ...withoutKeyLookup(tables[positionOf(shard)] as Table, request), snapshot: useOf(shard) }
    const reply = await reader.ask(shard, asked, false, readSignal(call))
    if (reply.kind === 'refused' && hasReason(reply, 'snapshotLost'))
      throw storageError('transactionExpired', { message: reply.message })
    return reply
  }
  // The snapshot fixes the sequence, and only its holder can read it.
  return {
    isSnapshot: true,
    ask,
    askAt: ask,
    nextSequence: async () => 1,
    async run(request, shards, signal) {
      if (request.kind !== 'forwarded') return null
      const pinned = shards.map((one) => ({ ...one, snapshot: useOf(one.shard) }))
      return reader.run({ ...request, snapshot: pinned[0]?.snapshot as SnapshotUse }, pinned, signal)
    },
    countDeleted: async () => null,
  }
}

/**
 * Runs a read that sends several requests to a shard, and needs them to see the same rows. This node's views ensure that if they run
 * the whole program. Otherwise the first request to each shard opens a snapshot, which serves the others too.
 */
export async function withOwnSnapshots<Result>(
  call: Call,
  table: Table,
  read: (call: Call) => Promise<Result>,
): Promise<Result> {
  if (call.reader.isSnapshot) return read(call)
  const { reader } = call
  const opened = new Map<ByteString, string>()
  const inSnapshot = snapshotReader(call, [table], [table], (shard) => opened.get(shard) as string)
  const ask = async (shard: ByteString, request: ViewRequest): Promise<ViewReply> => {
    if (!opened.has(shard))
      opened.set(shard, await call.openSnapshot(shard, () => randomHex(call.random, 16), readSignal(call)))
    return inSnapshot.ask(shard, request, false)
  }
  const own: Call['reader'] = {
    ...inSnapshot,
    ask,
    askAt: ask,
    nextSequence: (shard) => reader.nextSequence(shard),
    run: (request, targets, signal) => reader.run(request, targets, signal),
  }
  try {
    return await read({ ...call, reader: own })
  } catch (error) {
    if (!(error instanceof StorageError && error.name === 'transactionExpired')) throw error
    // The caller has no transaction. This error makes the gateway resolve the table again, and repeat the read.
    throw storageError('groupUnavailable', {
      message: `the snapshot of a read was lost: ${error.message}`,
      hint: 'Try again.',
    })
  } finally {
    // A snapshot that cannot be closed ends by its idle timeout.
    await Promise.allSettled(
      Array.from(opened, ([shard, id]) => reader.ask(shard, snapshotRequest(id, 'close'), false)),
    )
  }
}

/** A `keys` request reads the current hash table of the primary keys, which may be ahead of the snapshot. */
function withoutKeyLookup({ schema }: Table, request: ViewRequest): ViewRequest {
  if (request.kind !== 'keys') return request
  const { keys, ...rest } = request
  const values = new Map([['ids', cellsIn(primaryKeyOf(schema), keys) as ScalarValue[]]])
  const choice = { expression: `${primaryKeyOf(schema).name} in {ids}`, values, partitions: null }
  return { ...rest, kind: 'query', choice, limit: Math.max(1, keys.length) }
}
