/**
 * Holds a read snapshot in each group that has a shard of a table. The queries of an export name it in a header.
 *
 * Failure model: a node ends a snapshot after an hour, or after a minute without a read. The export's next query then fails.
 */
import { StorageError, storageError } from '../../base/errors/errors.ts'
import { SNAPSHOT_HEADER } from '../../milvus/sharded-tables.ts'
import type { Status } from '../../milvus/status.ts'
import type { MilvusConnection } from '../import/milvus-connection.ts'

const KEEP_ALIVE_MS = 15_000

/** Returns the headers of the next query. */
export type SnapshotHeaders = () => Promise<Readonly<Record<string, string>>>

/** The snapshots also cover the other tables of those groups, and so all sharded tables if `collection_name` is one. */
export async function withSnapshot<Result>(
  connection: MilvusConnection,
  collection_name: string,
  read: (headers: SnapshotHeaders) => Promise<Result>,
): Promise<Result> {
  const request = { collection_name, query_params: [{ key: 'limit', value: '1' }] }
  const { status } = await connection.retry<{ status: Status }>('Query', request, 'milvus', {
    [SNAPSHOT_HEADER]: 'open',
  })
  const ids = status.extra_info[SNAPSHOT_HEADER]
  // A node that ignores the header runs the query.
  if (ids === undefined)
    throw storageError('notSupported', {
      message: 'the node runs an earlier release, which cannot export this table from a snapshot',
      hint: "Name an upgraded node, or use the holdfast command of the node's release.",
    })
  const headersOf = (step: string): Record<string, string> => ({ [SNAPSHOT_HEADER]: `${step}:${ids}` })
  let usedMs = performance.now()
  try {
    return await read(async () => {
      // The export reads one bucket at a time. A query of all shards keeps the snapshots of the other groups open.
      if (performance.now() - usedMs > KEEP_ALIVE_MS) {
        usedMs = performance.now()
        await connection.retry('Query', request, 'milvus', headersOf('read'))
      }
      return headersOf('read')
    })
  } finally {
    await connection.call('Query', request, 'milvus', headersOf('close')).catch(leaveToTimeout)
  }
}

/** A snapshot that cannot be closed ends by its timeout, so the failure does not change the result of the export. */
function leaveToTimeout(error: unknown): void {
  if (!(error instanceof StorageError)) throw error
}
