/** This node's copy of the catalog. */
import type { ReplicaId } from '../../base/ids.ts'
import { type Catalog, decodeCatalog, hasJoined } from '../../cluster/catalog.ts'
import { CATALOG_KEY } from '../../cluster/cluster-machine.ts'
import type { StateStore } from '../../replica/state/state-store.ts'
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
        // A new member's replica begins with the log of the time before it joined.
        if (hasJoined(catalog, self)) this.seed(catalog)
      },
      onFailure,
    )
  }

  /** null until the first one was seen. */
  get catalog(): Catalog | null {
    return this.#catalog
  }

  /** Nothing newer is being read, or could not be. */
  get isCurrent(): boolean {
    return this.#watcher.isCurrent
  }

  /** A read failed: it takes a `refresh` to become current. */
  get isStuck(): boolean {
    return this.#watcher.isStuck
  }

  /** What the cluster told a joining node, until its own replica knows better. */
  seed(catalog: Catalog): void {
    this.#catalog = catalog
    this.#onCatalog(catalog)
  }

  /** The control group applied something: look. */
  refresh(store: StateStore): void {
    this.#watcher.refresh(store)
  }
}
