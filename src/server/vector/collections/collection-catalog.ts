/**
 * This node's access to the catalog of databases and collections. Catalog requests are served by the control
 * group, so clients never see a dropped object. The local copy serves stale reads and background work.
 *
 * Failure model: rejects with a `StorageError` if the control group is unavailable, and with `ChangeRefused`
 * if it refuses a change.
 */
import type { ByteString } from '../../../base/bytes.ts'
import { CONTROL_GROUP } from '../../../base/ids.ts'
import { toWideJson } from '../../../base/wide-json.ts'
import type { StateStore } from '../../../replica/state/state-store.ts'
import type { CollectionsChange, RefusalKind } from '../../../vector/catalog/change.ts'
import {
  COLLECTIONS_KEY,
  type Collections,
  decodeCollections,
  NO_COLLECTIONS,
} from '../../../vector/catalog/collections.ts'
import { type ControlCommand, type ControlReply, type ControlRouter } from '../../control/control-machine.ts'
import { RecordWatcher } from '../../control/record-watcher.ts'
import { failureError } from '../../routing/failure-error.ts'

const COMMAND_BYTES = 4_096
/** The maximum size of one change as JSON. It is limited because the whole catalog is one record, which every change rewrites. */
const CHANGE_CHARS_MAX = 1_000_000
/** Auto IDs are allocated from the control group in blocks of this size. */
const ID_BLOCK = 1_000_000
/** The changes that are safe to retry. All others use names, which may refer to another collection on a retry. */
const REPEATABLE: ReadonlySet<CollectionsChange['kind']> = new Set(['allocateRowIds', 'forgetDropped'])

export class ChangeRefused extends Error {
  override readonly name = 'ChangeRefused'
  readonly kind: RefusalKind

  constructor(kind: RefusalKind, message: string) {
    super(message)
    this.kind = kind
  }
}

export type CatalogSources = {
  /** Null until the node is serving. */
  readonly router: () => ControlRouter | null
  readonly onChange: () => void
  readonly onFailure: (error: unknown) => void
}

export class CollectionCatalog {
  readonly #sources: CatalogSources
  readonly #watcher: RecordWatcher
  #known: Collections = NO_COLLECTIONS
  /** The cached block of unused row ids, [next, end). */
  #ids = { next: 0, end: 0 }
  #allocating: Promise<void> | null = null

  constructor(sources: CatalogSources) {
    this.#sources = sources
    this.#watcher = new RecordWatcher(
      COLLECTIONS_KEY,
      (record: ByteString) => this.#learn(decodeCollections(record)),
      sources.onFailure,
    )
  }

  /** The newest catalog that this node has seen. It may be stale. */
  get known(): Collections {
    return this.#known
  }

  /** Call when the control group has applied entries. */
  refresh(store: StateStore): void {
    this.#watcher.refresh(store)
  }

  /** A linearizable read. A sole voter answers it within the event loop iteration. */
  async read(): Promise<Collections> {
    const command: ControlCommand = { kind: 'readCollections', known: this.#known.version }
    const reply = this.#sources.router()?.immediateReads(CONTROL_GROUP)?.read(command)
    return reply === undefined ? this.#ask(command, false) : this.#collectionsOf(reply)
  }

  /** With `collectionId`, which needs cluster version 4, the change applies only to that collection. */
  async change(change: CollectionsChange, collectionId?: number): Promise<Collections> {
    if (toWideJson(change).length > CHANGE_CHARS_MAX)
      throw new ChangeRefused(
        'invalid',
        `names, descriptions and properties are limited to ${CHANGE_CHARS_MAX} characters in total`,
      )
    return this.#ask(
      {
        kind: 'changeCollections',
        change,
        setsScope: true,
        ...(collectionId === undefined ? {} : { collectionId }),
      },
      true,
    )
  }

  /** The first of `count` consecutive unused row ids. A cached block that starts below `minRowId` is discarded. */
  async allocateIds(count: number, minRowId = 0): Promise<number> {
    while (this.#ids.end - this.#ids.next < count || this.#ids.next < minRowId) {
      this.#allocating ??= this.#allocate(count, minRowId).finally(() => {
        this.#allocating = null
      })
      await this.#allocating
    }
    const first = this.#ids.next
    this.#ids.next += count
    return first
  }

  async #allocate(count: number, minRowId: number): Promise<void> {
    const size = Math.max(ID_BLOCK, count)
    const skipped = Math.max(0, minRowId - this.#known.nextRowId)
    const { nextRowId } = await this.change({ kind: 'allocateRowIds', count: skipped + size })
    this.#ids = { next: nextRowId - size, end: nextRowId }
  }

  #learn(collections: Collections): void {
    if (collections.version <= this.#known.version) return
    this.#known = collections
    this.#sources.onChange()
  }

  async #ask(command: ControlCommand, isWrite: boolean): Promise<Collections> {
    return this.#collectionsOf(await this.#submit(command, isWrite))
  }

  #collectionsOf(reply: ControlReply): Collections {
    if (reply.kind === 'refusedChange') throw new ChangeRefused(reply.refusal, reply.message)
    if (reply.kind === 'knownCollections') return this.#known
    if (reply.kind !== 'collections') throw new Error(`the control group answered ${reply.kind}`)
    this.#learn(reply.collections)
    return reply.collections
  }

  #submit(command: ControlCommand, isWrite: boolean): Promise<ControlReply> {
    const router = this.#sources.router()
    if (router === null) return Promise.reject(failureError({ kind: 'noLeader' }))
    const isOnce = command.kind === 'changeCollections' && !REPEATABLE.has(command.change.kind)
    return new Promise((resolve, reject) => {
      router.submit(
        { group: CONTROL_GROUP, isWrite, command, bytes: COMMAND_BYTES, lane: null, isOnce },
        { reply: resolve, fail: (failure) => reject(failureError(failure)) },
      )
    })
  }
}
