/**
 * Compares the nodes' in-memory views with each other while they run, and with the records in their engines
 * after they stop. The rows are recomputed from the records independently of the product.
 */

import assert from 'node:assert/strict'
import { isBucketed } from '../../src/base/buckets.ts'
import type { ByteString } from '../../src/base/bytes.ts'
import { shardOfIndexFile } from '../../src/server/views/vector-indexes/index-file-name.ts'
import type { ViewRequest } from '../../src/server/views/view-messages.ts'
import { shardPrefix } from '../../src/state/keys/record-keys.ts'
import { decodeTables, TABLES_KEY } from '../../src/state/tables/catalog/catalog-records.ts'
import type { Rows } from '../../src/state/tables/columns/column.ts'
import {
  decodeStoredBatch,
  extractBatch,
  type PlainBatch,
  plainBatches,
} from '../../src/state/tables/columns/record-batch.ts'
import { FIRST_FIELD_ID } from '../../src/state/tables/columns/schema.ts'
import { parseShardId, sequenceOfBatch } from '../../src/state/tables/shard/shard-records.ts'
import { INTEGRITY_TAG } from '../../test/support/integrity-workload.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { COUNTED_TABLE } from '../library/counters.ts'
import { GUARDED_TAG } from '../library/guarded-writes.ts'
import { TICKETS_TAG } from '../library/tickets.ts'
import type { Held } from './engine-records.ts'

const KEY_FIELD = FIRST_FIELD_ID
const SERIAL_FIELD = FIRST_FIELD_ID + 1
const ALL_ROWS: ViewRequest = {
  kind: 'query',
  choice: { expression: '', values: new Map(), partitions: null },
  fields: [KEY_FIELD, SERIAL_FIELD],
  limit: Number.MAX_SAFE_INTEGER,
}
const SHARD_ID_BYTES = 10
const SHARD_HEAD_BYTES = shardPrefix('\0'.repeat(SHARD_ID_BYTES)).length

/** The rows of each shard, as text. */
export type ShardRows = ReadonlyMap<ByteString, string>

/**
 * Returns the rows if all nodes' views agree, and otherwise a description of the difference. A difference may be transient
 * while rows are loading.
 */
export async function compareViews(nodes: readonly SimNode[]): Promise<ShardRows | string> {
  const found = new Map<ByteString, string>()
  for (const { host, views } of nodes) {
    for (const { shard } of await views.status()) {
      if (isSharded(shard)) continue
      const reply = await views.ask(shard, ALL_ROWS, 0)
      assert(reply.kind === 'rows')
      const rows = describeRows(reply.rows)
      const known = found.get(shard) ?? rows
      if (known !== rows)
        return `${host} has ${rows} in memory for ${nameOf(shard)}, but another node has ${known}`
      found.set(shard, rows)
    }
  }
  return found
}

/** Call after the nodes have stopped. `groups` holds each group's newest replica, and `views` the nodes' last views. */
export function compareRecords(
  nodes: readonly Pick<SimNode, 'host' | 'indexes'>[],
  groups: ReadonlyMap<string, Held>,
  views: ShardRows,
): void {
  const stored = new Map<ByteString, string>()
  const existing = existingCollections([...groups.values()])
  // The workloads of sharded tables, integrity rules, guarded writes and tickets have other schemas, and check their rows themselves.
  const hasSerials = (shard: ByteString): boolean => {
    const name = existing.get(parseShardId(shard).collection) ?? ''
    const isTagged = [INTEGRITY_TAG, GUARDED_TAG, TICKETS_TAG].some((tag) => name.startsWith(`${tag}_`))
    return !isSharded(shard) && !isTagged && name !== COUNTED_TABLE
  }
  for (const { host, indexes } of nodes) {
    for (const name of indexes) {
      const shard = shardOfIndexFile(name)
      if (shard === null || !existing.has(parseShardId(shard).collection))
        throw new Error(`${host} has the index ${name} of a collection that does not exist`)
    }
  }
  for (const [name, { records }] of groups) {
    for (const [shard, batches] of batchesOf(records)) {
      if (!existing.has(parseShardId(shard).collection))
        throw new Error(`${name} has rows of ${nameOf(shard)}, which does not exist`)
      if (stored.has(shard))
        throw new Error(`${name} has rows of ${nameOf(shard)}, and so does another group`)
      stored.set(shard, hasSerials(shard) ? foldBatches(shard, batches) : '')
    }
  }
  for (const [shard, rows] of views) {
    const known = stored.get(shard) ?? ''
    if (hasSerials(shard) && known !== rows)
      throw new Error(`${nameOf(shard)} has ${rows} in memory, but ${known} on disk`)
  }
}

/** Returns the names of the existing collections by ID. Throws if a dropped collection has not been cleaned up yet. */
function existingCollections(groups: readonly Held[]): ReadonlyMap<number, string> {
  const control = groups.find(({ records }) => records.has(TABLES_KEY))?.records ?? []
  const { collections, dropped } = decodeTables([...control].map(([key, value]) => ({ key, value })))
  if (dropped.length > 0) throw new Error(`dropped collections were not removed: ${JSON.stringify(dropped)}`)
  return new Map(collections.map(({ id, name }) => [id, name]))
}

function batchesOf(records: ReadonlyMap<string, string>): ReadonlyMap<ByteString, readonly PlainBatch[]> {
  const shards = new Map<ByteString, Map<number, ByteString>>()
  for (const [key, value] of records) {
    const shard = key.slice(SHARD_HEAD_BYTES - SHARD_ID_BYTES, SHARD_HEAD_BYTES)
    if (shard.length < SHARD_ID_BYTES || !key.startsWith(shardPrefix(shard))) continue
    const sequence = sequenceOfBatch(key.slice(SHARD_HEAD_BYTES))
    if (sequence === null) continue
    const batches = shards.get(shard) ?? new Map<number, ByteString>()
    batches.set(sequence, value)
    shards.set(shard, batches)
  }
  const inOrder = (batches: ReadonlyMap<number, ByteString>): readonly PlainBatch[] =>
    [...batches]
      .sort(([left], [right]) => left - right)
      .flatMap(([sequence, record]) => plainBatches(decodeStoredBatch(extractBatch(sequence, record)).batch))
  return new Map([...shards].map(([shard, batches]) => [shard, inOrder(batches)]))
}

/**
 * Replays a shard's batches and returns the resulting rows as text. Throws if a serial number occurs twice: each is unique
 * among all rows ever written, and a merge keeps each row at most once.
 */
function foldBatches(shard: ByteString, batches: readonly PlainBatch[]): string {
  const rows = new Map<bigint, { readonly serial: bigint; readonly partition: number }>()
  const written = new Set<bigint>()
  for (const batch of batches) {
    assert(batch.kind !== 'expiry', 'rows of these collections never expire')
    if (batch.kind === 'droppedPartition') {
      for (const [key, { partition }] of rows) if (partition === batch.partition) rows.delete(key)
      continue
    }
    const serials = batch.kind === 'rows' ? longsOf(batch.rows, SERIAL_FIELD) : []
    for (const serial of serials) {
      if (written.has(serial)) throw new Error(`row ${serial} of ${nameOf(shard)} was written twice`)
      written.add(serial)
    }
    for (const [at, key] of longsOf(batch.rows, KEY_FIELD).entries()) {
      if (batch.kind === 'rows') rows.set(key, { serial: serials[at] as bigint, partition: batch.partition })
      else rows.delete(key)
    }
  }
  return [...rows]
    .sort(([left], [right]) => Number(left - right))
    .map(([key, { serial }]) => `${key}:${serial}`)
    .join(' ')
}

function isSharded(shard: ByteString): boolean {
  return isBucketed(parseShardId(shard).collection)
}

/** Lists each row's key and serial number, or only the keys if the table's first field is not an integer. */
function describeRows(rows: Rows): string {
  if (rows.columns.get(SERIAL_FIELD)?.kind !== 'longs') return longsOf(rows, KEY_FIELD).join(' ')
  const serials = longsOf(rows, SERIAL_FIELD)
  return longsOf(rows, KEY_FIELD)
    .map((key, at) => `${key}:${serials[at]}`)
    .join(' ')
}

function longsOf({ columns }: Rows, field: number): readonly bigint[] {
  const column = columns.get(field)
  assert(column?.kind === 'longs')
  return [...column.values]
}

function nameOf(shard: ByteString): string {
  const { collection, number } = parseShardId(shard)
  return `shard ${number} of collection ${collection}`
}
