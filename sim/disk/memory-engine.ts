/**
 * In-memory engines for the simulator and tests.
 *
 * Crash model: for each engine independently, `crash` keeps everything that a `persist` or a clean `close`
 * covered, plus a random prefix of the later batches. Promises of engines that were open at the crash never
 * settle. The store is deterministic: its only choices come from `random`, and every promise settles in
 * microtasks, so it works under a virtual clock.
 *
 * Fault model: `faultFor` can make any operation fail. As on a real disk, a failed write may or may not be
 * present after the engine is reopened. A copy of files counts as the calls that use a disk in the same way.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../src/base/bytes.ts'
import type { KeyRange, KeyValue } from '../../src/base/machine.ts'
import {
  ENGINE_KEY_BYTES_MAX,
  type Engine,
  EngineFault,
  type EngineOperation,
  type EngineReader,
  type EngineSnapshot,
  type EngineStore,
  type VerifyPace,
} from '../../src/env/engine.ts'
import type { EngineFiles, IncomingEngine } from '../../src/env/engine-files.ts'
import type { Random } from '../../src/env/random.ts'
import { checkpointOf, ReceivedTables } from './memory-checkpoint.ts'
import { MemoryTable } from './memory-table.ts'

export type EngineCall =
  | 'open'
  | 'destroy'
  | 'quarantine'
  | 'rename'
  | 'list'
  | 'getMany'
  | 'range'
  | 'write'
  | 'snapshot'
  | 'persist'
  | 'verify'
  | 'close'

export type MemoryEngineOptions = {
  /** Decides what a crash keeps. Without it a crash keeps every batch that was written. */
  readonly random?: Random
  /** Called before each operation, which fails with the returned fault. `name` is empty for `list`. */
  readonly faultFor?: (call: EngineCall, name: string) => EngineFault | null
}

export interface MemoryEngineStore extends EngineStore {
  readonly files: EngineFiles
  /** Simulates a process crash: open engines stop, and unpersisted batches may be lost. */
  crash(): void
  /** Replaces all engines with independent copies of the source's, as a disk snapshot would. */
  copyFrom(source: MemoryEngineStore): void
}

type Batch = readonly EngineOperation[]

/** The simulated files of one engine. They outlive the `MemoryEngine` that opened them. */
type Files = {
  persisted: MemoryTable
  /** Written after `persisted`, oldest first. */
  unsynced: Batch[]
  /** `persisted` with all of `unsynced` applied. */
  current: MemoryTable
  opener: Pick<MemoryEngine, 'die'> | null
  /** Set while the engine is being received as files. */
  received?: ReceivedTables | undefined
}

function filesOf(records = new MemoryTable()): Files {
  return { persisted: records.fork(), unsynced: [], current: records.fork(), opener: null }
}

export function createMemoryEngineStore(options: MemoryEngineOptions = {}): MemoryEngineStore {
  return new MemoryStore(options)
}

class MemoryStore implements MemoryEngineStore {
  readonly #options: MemoryEngineOptions
  readonly #files = new Map<string, Files>()

  readonly files: EngineFiles = {
    format: 'memory',
    checkpoint: async (name, key) => {
      const { opener, current } = this.#files.get(name) ?? filesOf()
      if (!(opener instanceof MemoryEngine)) throw closedFault(name)
      const records = current.fork()
      await opener.persist()
      this.#mayFail('snapshot', name)
      return checkpointOf(records, key, () => this.#options.faultFor?.('range', name) ?? null)
    },
    receive: async (name, listing, label) => {
      this.#mayFail('open', name)
      assert(!this.#files.has(name), `there is an engine ${name}`)
      this.#files.set(name, { ...filesOf(), received: new ReceivedTables(name, listing, label) })
      return this.#openIncoming(name) as IncomingEngine
    },
    resume: async (name) => {
      this.#mayFail('open', name)
      return this.#openIncoming(name)
    },
  }

  constructor(options: MemoryEngineOptions) {
    this.#options = options
  }

  async open(name: string): Promise<Engine> {
    assert(name.length > 0)
    this.#mayFail('open', name)
    let files = this.#files.get(name)
    if (files === undefined) {
      files = filesOf()
      this.#files.set(name, files)
    }
    assert(files.opener === null, `engine ${name} is already open`)
    const engine = new MemoryEngine(name, files, this.#options)
    files.opener = engine
    return engine
  }

  async destroy(name: string): Promise<void> {
    this.#mayFail('destroy', name)
    assert((this.#files.get(name)?.opener ?? null) === null, `engine ${name} is open`)
    this.#files.delete(name)
  }

  async quarantine(name: string, _why: string): Promise<string> {
    this.#mayFail('quarantine', name)
    assert((this.#files.get(name)?.opener ?? null) === null, `engine ${name} is open`)
    this.#files.delete(name)
    return `quarantine/${name}`
  }

  async rename(from: string, to: string): Promise<void> {
    this.#mayFail('rename', from)
    const files = this.#files.get(from)
    assert(
      files !== undefined && files.opener === null && !this.#files.has(to),
      `cannot rename ${from} to ${to}`,
    )
    this.#files.delete(from)
    this.#files.set(to, files)
  }

  async list(): Promise<readonly string[]> {
    this.#mayFail('list', '')
    return [...this.#files.keys()].sort()
  }

  crash(): void {
    const { random } = this.#options
    for (const files of this.#files.values()) {
      files.opener?.die()
      files.opener = null
      files.received?.crash(random?.next() ?? 1)
      const kept = random === undefined ? files.unsynced.length : random.u32() % (files.unsynced.length + 1)
      assert(kept >= 0 && kept <= files.unsynced.length)
      files.unsynced = files.unsynced.slice(0, kept)
      files.current = files.persisted.fork()
      for (const batch of files.unsynced) applyBatch(files.current, batch)
    }
  }

  copyFrom(source: MemoryEngineStore): void {
    assert(source instanceof MemoryStore)
    this.#files.clear()
    for (const [name, { current }] of source.#files) this.#files.set(name, filesOf(current))
  }

  #openIncoming(name: string): IncomingEngine | null {
    const files = this.#files.get(name)
    if (files?.received === undefined) return null
    assert(files.opener === null, `engine ${name} is already open`)
    files.opener = { die: () => {} }
    return files.received.open(
      (call) => this.#mayFail(call, name),
      (records) => {
        files.opener = null
        if (records !== null) this.#files.set(name, filesOf(records))
      },
    )
  }

  #mayFail(call: EngineCall, name: string): void {
    const fault = this.#options.faultFor?.(call, name) ?? null
    if (fault !== null) throw fault
  }
}

class MemoryEngine implements Engine {
  readonly #name: string
  readonly #files: Files
  readonly #options: MemoryEngineOptions
  #state: 'open' | 'closed' | 'dead' = 'open'
  /** The failure that blocked further writes, and the batch whose outcome is unknown. */
  #failure: { readonly fault: EngineFault; readonly batch: Batch | null } | null = null

  constructor(name: string, files: Files, options: MemoryEngineOptions) {
    this.#name = name
    this.#files = files
    this.#options = options
  }

  getMany(keys: readonly ByteString[]): Promise<readonly (ByteString | null)[]> {
    return this.#perform('getMany', () => lookUp(this.#files.current, keys))
  }

  range(range: KeyRange): Promise<readonly KeyValue[]> {
    return this.#perform('range', () => this.#files.current.range(range))
  }

  write(operations: readonly EngineOperation[]): Promise<void> {
    const batch = [...operations]
    return this.#perform(
      'write',
      () => {
        applyBatch(this.#files.current, batch)
        this.#files.unsynced.push(batch)
      },
      batch,
    )
  }

  snapshot(): Promise<EngineSnapshot> {
    return this.#perform('snapshot', () => {
      const frozen = this.#files.current.fork()
      return new MemorySnapshot((call, run) => this.#perform(call, () => run(frozen)), this.#name)
    })
  }

  persist(): Promise<void> {
    return this.#perform('persist', () => this.#makeDurable(), [])
  }

  async verify(pace?: VerifyPace): Promise<readonly string[]> {
    await this.#perform('verify', () => undefined)
    await pace?.({ bytesChecked: 0, bytesTotal: 0 })
    return []
  }

  close(): Promise<void> {
    if (this.#state === 'closed') return Promise.resolve()
    const closed = this.#perform('close', () => {
      if (this.#failure === null) this.#makeDurable()
      else this.#resolveUnknownOutcome(this.#failure.batch)
    })
    if (this.#state === 'open') {
      this.#state = 'closed'
      this.#files.opener = null
    }
    return closed
  }

  die(): void {
    if (this.#failure !== null) this.#resolveUnknownOutcome(this.#failure.batch)
    this.#state = 'dead'
  }

  /**
   * Runs the operation synchronously, so that operations take effect in call order, and settles a microtask
   * later unless a crash intervenes. Calls whose failure blocks further writes pass `batch`.
   */
  #perform<Result>(call: EngineCall, run: () => Result, batch: Batch | null = null): Promise<Result> {
    if (this.#state === 'dead') return new Promise(() => {})
    if (this.#state === 'closed') return Promise.reject(closedFault(this.#name))
    if (batch !== null && this.#failure !== null) return Promise.reject(this.#failure.fault)
    const fault = this.#options.faultFor?.(call, this.#name) ?? null
    if (fault !== null) {
      if (batch !== null) this.#failure = { fault, batch }
      return this.#settle(Promise.reject(fault))
    }
    return this.#settle(Promise.resolve(run()))
  }

  async #settle<Result>(outcome: Promise<Result>): Promise<Result> {
    try {
      return await outcome
    } finally {
      if (this.#state === 'dead') await new Promise<never>(() => {})
    }
  }

  #makeDurable(): void {
    this.#files.persisted = this.#files.current.fork()
    this.#files.unsynced = []
  }

  #resolveUnknownOutcome(batch: Batch | null): void {
    const isApplied = batch !== null && (this.#options.random?.next() ?? 0) >= 0.5
    if (!isApplied) return
    this.#files.unsynced.push(batch)
    applyBatch(this.#files.current, batch)
  }
}

class MemorySnapshot implements EngineSnapshot, EngineReader {
  readonly #perform: <Result>(call: EngineCall, run: (table: MemoryTable) => Result) => Promise<Result>
  readonly #name: string
  #closed = false

  constructor(
    perform: <Result>(call: EngineCall, run: (table: MemoryTable) => Result) => Promise<Result>,
    name: string,
  ) {
    this.#perform = perform
    this.#name = name
  }

  getMany(keys: readonly ByteString[]): Promise<readonly (ByteString | null)[]> {
    if (this.#closed) return Promise.reject(closedFault(this.#name))
    return this.#perform('getMany', (table) => lookUp(table, keys))
  }

  range(range: KeyRange): Promise<readonly KeyValue[]> {
    if (this.#closed) return Promise.reject(closedFault(this.#name))
    return this.#perform('range', (table) => table.range(range))
  }

  async close(): Promise<void> {
    this.#closed = true
  }
}

function applyBatch(table: MemoryTable, batch: Batch): void {
  for (const operation of batch) {
    switch (operation.kind) {
      case 'put':
        assert(operation.key.length > 0 && operation.key.length <= ENGINE_KEY_BYTES_MAX)
        table.put(operation.key, operation.value)
        break
      case 'delete':
        table.delete(operation.key)
        break
      case 'deleteRange':
        table.deleteRange(operation.from, operation.to)
        break
    }
  }
}

function lookUp(table: MemoryTable, keys: readonly ByteString[]): (ByteString | null)[] {
  return keys.map((key) => table.get(key) ?? null)
}

function closedFault(name: string): EngineFault {
  return new EngineFault('closed', name, 'used after it was closed')
}
