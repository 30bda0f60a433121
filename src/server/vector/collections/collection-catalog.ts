/**
 * This node's knowledge of databases and collections. What is asked about them is answered by the control group itself, so
 * that nobody is shown what is gone; the copy here is for reads that may be old, and for work in the background.
 *
 * Failure model: rejects with a `StorageError` where the control group can't be asked, with a `ChangeRefused` where it says no.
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
/** All collections are one record, which every change writes anew. */
const CHANGE_CHARS_MAX = 1_000_000
/** Numbers for rows that have none of their own are taken from the control group by the million. */
const ID_BLOCK = 1_000_000
/** All others go by names, which may mean another collection the second time. */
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
  /** Null: the node does not serve yet. */
  readonly router: () => ControlRouter | null
  readonly onChange: () => void
  readonly onFailure: (error: unknown) => void
}

export class CollectionCatalog {
  readonly #sources: CatalogSources
  readonly #watcher: RecordWatcher
  #known: Collections = NO_COLLECTIONS
  /** [next, end) */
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

  /** The newest that this node has heard of. */
  get known(): Collections {
    return this.#known
  }

  /** The control group applied something: look. */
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
    return this.#collectionsOf(await this.#tell(command, isWrite))
  }

  #collectionsOf(reply: ControlReply): Collections {
    if (reply.kind === 'refusedChange') throw new ChangeRefused(reply.refusal, reply.message)
    if (reply.kind === 'knownCollections') return this.#known
    if (reply.kind !== 'collections') throw new Error(`the control group answered ${reply.kind}`)
    this.#learn(reply.collections)
    return reply.collections
  }

  #tell(command: ControlCommand, isWrite: boolean): Promise<ControlReply> {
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
