/** This node's copy of the catalog. */
import type { ReplicaId } from '../../base/ids.ts'
import type { StateStore } from '../../replica/state/state-store.ts'
import { type Catalog, decodeCatalog, hasJoined } from '../../state/cluster/catalog.ts'
import { CATALOG_KEY } from '../../state/cluster/cluster-machine.ts'
import { RecordWatcher } from './record-watcher.ts'

export class CatalogWatcher {
  readonly #onCatalog: (catalog: Catalog) => void
  readonly #watcher: RecordWatcher
  #catalog: Catalog | null = null

  constructor(self: ReplicaId, onCatalog: (catalog: Catalog) => void, onFailure: (error: unknown) => void) {
    this.#onCatalog = onCatalog
    this.#watcher = new RecordWatcher(
      CATALOG_KEY,
      (record) => {
        const catalog = decodeCatalog(record)
        // Ignore catalogs from before this node joined, which a new member's replica replays first.
        if (hasJoined(catalog, self)) this.seed(catalog)
      },
      onFailure,
    )
  }

  /** Null until the first catalog is seen. */
  get catalog(): Catalog | null {
    return this.#catalog
  }

  /** No read of a newer catalog is pending or has failed. */
  get isCurrent(): boolean {
    return this.#watcher.isCurrent
  }

  /** A read failed. A `refresh` is needed to become current. */
  get isStuck(): boolean {
    return this.#watcher.isStuck
  }

  /** Sets the catalog. A joining node uses the one in its join reply until its own replica catches up. */
  seed(catalog: Catalog): void {
    this.#catalog = catalog
    this.#onCatalog(catalog)
  }

  /** Call after the control group has applied an entry. */
  refresh(store: StateStore): void {
    this.#watcher.refresh(store)
  }
}
