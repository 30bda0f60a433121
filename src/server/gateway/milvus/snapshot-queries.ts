/**
 * Lets the exporter's queries read snapshots (read-snapshots.ts). The header `holdfast-snapshot` is `open:ID`, `read:ID` or
 * `close:ID`, and names one snapshot in each group that has a shard of the collection.
 *
 * Failure model: a read fails if its snapshot has ended, or if its shard has moved to another group.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import { SNAPSHOT_HEADER } from '../../../milvus/sharded-tables.ts'
import type { Collection } from '../../../state/tables/catalog/collections.ts'
import { RequestError } from '../../../state/tables/request/request-error.ts'
import { shardId } from '../../../state/tables/shard/shard-records.ts'
import { fingerprintOf } from '../../tables/read-snapshots.ts'
import { type Call, databaseOf, type OfCollection } from '../../tables/service/call.ts'
import { requireLoaded } from '../../tables/service/read-rows.ts'
import { shardNumbers } from '../../tables/statements/shard-routing.ts'

const HEADER = /^(open|read|close):([\w-]{1,64})$/
const ALL_ROWS = { expression: '', values: new Map(), partitions: null }

/** Returns the call through which the query reads. Null if the request has only opened or closed the snapshots. */
export async function followSnapshotHeader(
  call: Call,
  request: OfCollection,
  collection: Collection,
  header: string,
): Promise<Call | null> {
  const { reader, router } = call
  const [, step, id] = HEADER.exec(header) ?? []
  const idIn = (shard: ByteString): string => `${id}/${router.groupOf(shard)}`
  if (step === 'read') {
    const target = { database: databaseOf(call, request), name: request.collection_name }
    const use = { step, ...target, fingerprint: fingerprintOf(collection) } as const
    const ask: Call['reader']['ask'] = (shard, asked, _isStrong, signal) =>
      reader.ask(shard, { ...asked, snapshot: { ...use, id: idIn(shard) } }, false, signal)
    // The snapshot fixes the sequence, and only its holder can read it.
    return {
      ...call,
      isBounded: false,
      reader: { ask, askAt: refuse, run: refuse, nextSequence: refuse, countDeleted: refuse },
    }
  }
  if (step !== 'open' && step !== 'close')
    throw new RequestError('parameterInvalid', `${SNAPSHOT_HEADER} must be open:ID, read:ID or close:ID`)
  if (step === 'open') requireLoaded(collection)
  const shards = shardNumbers(collection).map((number) => shardId({ collection: collection.id, number }))
  for (const [snapshot, shard] of new Map(shards.map((one) => [idIn(one), one])))
    await reader.ask(
      shard,
      { kind: 'count', choice: ALL_ROWS, snapshot: { id: snapshot, step } },
      false,
      call.signal,
    )
  return null
}

function refuse(): never {
  assert.fail('a query reads a snapshot only through ask()')
}
