/** The dependencies that the parts of the snapshot subsystem share. */

import type { ByteString } from '../../../base/bytes.ts'
import type { Clock } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import type { Random } from '../../../env/random.ts'
import { type Table } from '../../../state/tables/catalog/tables.ts'
import { shardId } from '../../../state/tables/shard/shard-records.ts'
import type { Cuts } from '../../routing/cut/cut-coordinator.ts'
import type { NodeCatalog } from '../../tables/catalog/table-catalog.ts'
import type { IndexCopies } from '../../tables/index-copies/index-copies.ts'
import type { IndexOffer } from '../../tables/index-copies/index-offer.ts'
import type { ShardRouter } from '../../tables/shards/shard-router.ts'
import type { DirectoryReport } from '../format/directory-reports.ts'
import type { SnapshotCatalog } from './snapshot-catalog.ts'
import type { SnapshotOptions } from './snapshot-options.ts'
import type { SnapshotStores } from './snapshot-stores.ts'

export type SnapshotContext = {
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly members: () => readonly number[]
  /** The reports of this node and its reachable peers on their data directories. */
  readonly directories: () => Promise<readonly DirectoryReport[]>
  readonly options: SnapshotOptions
  readonly tables: Pick<NodeCatalog, 'read' | 'known' | 'change'>
  /** A strong count, which waits for the views of a loaded table. */
  readonly countRows: (table: Table, signal: AbortSignal) => Promise<number>
  readonly catalog: SnapshotCatalog
  readonly router: Pick<ShardRouter, 'ask' | 'groupOf'>
  readonly cuts: Cuts
  readonly stores: SnapshotStores
  readonly indexCopies: IndexCopies | null
  /** The index files that a snapshot of the shard includes. */
  readonly indexOffers: (shard: ByteString) => Promise<readonly IndexOffer[]>
}

export function shardsOf({
  collectionId: tableId,
  shardCount,
}: {
  readonly collectionId: number
  readonly shardCount: number
}): readonly ByteString[] {
  return Array.from({ length: shardCount }, (_, number) => shardId({ collection: tableId, number }))
}
