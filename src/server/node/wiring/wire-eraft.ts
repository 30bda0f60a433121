/** Connects the eRaft services to a node's routers. */
import type { Catalog } from '../../../state/cluster/catalog.ts'
import { type EraftServices, eraftServices } from '../../gateway/eraft/eraft-services.ts'
import type { NodeContext } from './node-context.ts'

export function wireEraft(node: NodeContext): EraftServices {
  const { clock, logger } = node.world
  const catalog = (): Catalog | null => node.cluster.catalog
  return eraftServices({
    keys: { clock, router: () => node.routers?.keys ?? null, catalog },
    control: {
      clock,
      logger,
      router: () => node.routers?.cluster ?? null,
      reachable: (change) => node.placementNodes(change),
    },
    groups: () => [...(node.host?.groups.values() ?? [])].sort((left, right) => left.id - right.id),
    logBytes: () => node.log.metrics().bytesOnDisk,
    address: node.options.eraftAddress ?? null,
  })
}
