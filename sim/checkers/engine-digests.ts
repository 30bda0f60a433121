/**
 * A digest of each replica's applied state, computed from the batches that reach its engine, independently of
 * the product's state hash. Replicas at the same applied index must hold the same records, throughout a run
 * and not only at its end.
 *
 * The digest is a sum over the records, so each batch updates it incrementally. It is recomputed when an
 * engine is opened.
 */
import { crc32 } from 'node:zlib'
import type { Engine, EngineOperation, EngineStore } from '../../src/env/engine.ts'
import {
  APPLIED_KEY,
  decodeApplied,
  EVERYTHING,
  isInstalled,
  makeEngineKeys,
} from '../../src/replica/state/engine-records.ts'

const PAGE_RECORDS = 1_000

/** Reports that the engine `name` has reached the applied index `index`. */
export type OnState = (name: string, index: number, digest: number) => void

/** Whether an engine has a record, or had it when a snapshot replaced its state. The store serves that state a little longer. */
export type HasRecord = (engineKey: string) => boolean

export function digestingStore(
  store: EngineStore,
  onState: OnState,
  onOpened?: (name: string, has: HasRecord) => void,
): EngineStore {
  return {
    open: async (name) => {
      const engine = await store.open(name)
      const records = new RecordSums()
      try {
        await readAll(engine, records)
      } catch (error) {
        await engine.close()
        throw error
      }
      onOpened?.(name, (engineKey) => records.has(engineKey))
      return digesting(engine, records, (index, digest) => onState(name, index, digest))
    },
    destroy: (name) => store.destroy(name),
    quarantine: (name, why) => store.quarantine(name, why),
    rename: (from, to) => store.rename(from, to),
    list: () => store.list(),
    files: store.files,
  }
}

function digesting(
  engine: Engine,
  records: RecordSums,
  onState: (index: number, digest: number) => void,
): Engine {
  return {
    getMany: (keys) => engine.getMany(keys),
    range: (range) => engine.range(range),
    snapshot: () => engine.snapshot(),
    persist: () => engine.persist(),
    verify: (onProgress) => engine.verify(onProgress),
    close: () => engine.close(),
    write: async (operations) => {
      await engine.write(operations)
      let applied: string | null = null
      for (const operation of operations)
        if (operation.kind === 'put' && operation.key === APPLIED_KEY) applied = operation.value
      const isInstall = applied !== null && isInstalled(applied)
      for (const operation of operations) records.apply(operation, isInstall)
      if (applied === null) return
      const { position, commandsAhead, epochs } = decodeApplied(applied)
      // Skip a partly applied entry, because other replicas may have stopped at a different command within it.
      if (commandsAhead > 0) return
      const keys = makeEngineKeys(epochs)
      onState(position.index, records.digest(['\x00', 'x'].map((key) => keys.of(key).slice(0, -1))))
    },
  }
}

async function readAll(engine: Engine, records: RecordSums): Promise<void> {
  for (let from = EVERYTHING.from; ;) {
    const page = await engine.range({ from, to: EVERYTHING.to, limit: PAGE_RECORDS })
    for (const { key, value } of page) records.apply({ kind: 'put', key, value })
    const last = page.at(-1)
    if (last === undefined || page.length < PAGE_RECORDS) return
    from = `${last.key}\x00`
  }
}

/** The length of the engine key prefix (key space and epoch) that precedes the state machine's own key. */
const PREFIX_LENGTH = 5

/** A pair of independent 32-bit sums. */
type Sum = { a: number; b: number }
type Summand = Sum & { readonly keyHash: number; readonly space: Sum }

class RecordSums {
  readonly #spaces = new Map<string, Sum>()
  /** Each record's contribution to the digest, by engine key. */
  readonly #records = new Map<string, Summand>()
  /** The keys that installed snapshots have deleted. */
  readonly #superseded = new Set<string>()

  has(engineKey: string): boolean {
    return this.#records.has(engineKey) || this.#superseded.has(engineKey)
  }

  apply(operation: EngineOperation, isInstall = false): void {
    switch (operation.kind) {
      case 'put':
        this.#put(operation.key, operation.value)
        return
      case 'delete':
        this.#remove(operation.key)
        return
      case 'deleteRange':
        for (const key of this.#records.keys()) {
          if (key < operation.from || key >= operation.to) continue
          this.#remove(key)
          if (isInstall) this.#superseded.add(key)
        }
    }
  }

  digest(prefixes: readonly string[]): number {
    let a = 0
    let b = 0
    for (const prefix of prefixes) {
      const space = this.#spaces.get(prefix)
      a = (a + (space?.a ?? 0)) >>> 0
      b = (b + (space?.b ?? 0)) >>> 0
    }
    return a * 0x20_0000 + (b >>> 11)
  }

  #put(engineKey: string, value: string): void {
    const record = this.#records.get(engineKey) ?? this.#add(engineKey)
    const hash = crc32(value, record.keyHash)
    change(record, hash | 0, Math.imul(hash ^ (hash >>> 15), record.keyHash | 1))
  }

  /** Adds a record that does not yet contribute to the digest. */
  #add(engineKey: string): Summand {
    const prefix = engineKey.slice(0, PREFIX_LENGTH)
    const space = this.#spaces.get(prefix) ?? { a: 0, b: 0 }
    this.#spaces.set(prefix, space)
    const record = { a: 0, b: 0, keyHash: crc32(engineKey.slice(PREFIX_LENGTH)), space }
    this.#records.set(engineKey, record)
    return record
  }

  #remove(engineKey: string): void {
    const record = this.#records.get(engineKey)
    if (record === undefined) return
    this.#records.delete(engineKey)
    change(record, 0, 0)
  }
}

function change(record: Summand, a: number, b: number): void {
  const { space } = record
  space.a = (space.a - record.a + a) | 0
  space.b = (space.b - record.b + b) | 0
  record.a = a
  record.b = b
}
