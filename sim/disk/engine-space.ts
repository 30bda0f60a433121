/**
 * Makes in-memory engines occupy space on a simulated disk, as an LSM tree does: every write adds bytes, deletes included, and
 * only a compaction frees any. A compaction needs space for a second copy of the live data.
 */
import { type Engine, EngineFault, type EngineOperation, type EngineStore } from '../../src/env/engine.ts'
import type { CompactionOutcome, EngineSpace, EngineUsage } from '../../src/env/engine-space.ts'
import { type EngineKeyRange, EVERYTHING } from '../../src/replica/state/engine-records.ts'
import type { SimDisk } from './disk.ts'
import { wrapEngineFiles } from './wrap-engine-files.ts'

type OpenEngine = { readonly engine: Engine; rangeDeletedBytes: number; failure: EngineFault | null }

/** Each process has its own instance. The engine sizes are stored in the simulated disk, so they survive a crash. */
export class SimEngineSpace implements EngineSpace {
  readonly #disk: SimDisk
  readonly #open = new Map<string, OpenEngine>()
  /** The number of open checkpoints, by engine. */
  readonly #checkpoints = new Map<string, number>()

  constructor(disk: SimDisk) {
    this.#disk = disk
  }

  wrap(store: EngineStore): EngineStore {
    const { engineBytes } = this.#disk
    return {
      open: async (name) => this.#track(name, await store.open(name)),
      destroy: (name) => store.destroy(name).then(() => void engineBytes.delete(name)),
      quarantine: (name, why) => store.quarantine(name, why).finally(() => engineBytes.delete(name)),
      rename: async (from, to) => {
        await store.rename(from, to)
        engineBytes.set(to, engineBytes.get(from) ?? 0).delete(from)
      },
      list: () => store.list(),
      files: wrapEngineFiles(store.files, {
        beforeAppend: (name, bytes) => this.#allocate(name, { failure: null }, bytes),
        onCheckpoint: (name, change) =>
          this.#checkpoints.set(name, (this.#checkpoints.get(name) ?? 0) + change),
      }),
    }
  }

  async usage(): Promise<ReadonlyMap<string, EngineUsage>> {
    const usages = [...this.#open].map(([name, { rangeDeletedBytes }]): [string, EngineUsage] => [
      name,
      engineUsage(this.#disk.engineBytes.get(name) ?? 0, rangeDeletedBytes),
    ])
    return new Map(usages)
  }

  async compact(name: string, freeBytes: number): Promise<CompactionOutcome> {
    const open = this.#open.get(name)
    if (open === undefined) throw new EngineFault('closed', name, 'is not open')
    if ((this.#checkpoints.get(name) ?? 0) > 0) return 'pinned'
    const liveBytes = await bytesIn(open.engine, EVERYTHING)
    if (liveBytes > freeBytes) return 'noSpace'
    this.#allocate(name, open, liveBytes)
    this.#disk.engineBytes.set(name, liveBytes)
    await open.engine.persist()
    return 'compacted'
  }

  #track(name: string, engine: Engine): Engine {
    const open: OpenEngine = { engine, rangeDeletedBytes: 0, failure: null }
    this.#open.set(name, open)
    return {
      getMany: (keys) => engine.getMany(keys),
      range: (range) => engine.range(range),
      snapshot: () => engine.snapshot(),
      verify: (pace) => engine.verify(pace),
      persist: () => (open.failure === null ? engine.persist() : Promise.reject(open.failure)),
      write: async (operations) => {
        this.#allocate(
          name,
          open,
          operations.reduce((sum, operation) => sum + bytesOf(operation), 0),
        )
        const covered = operations.flatMap((one) =>
          one.kind === 'deleteRange' ? [bytesIn(engine, one)] : [],
        )
        const [sizes] = await Promise.all([Promise.all(covered), engine.write(operations)])
        for (const bytes of sizes) open.rangeDeletedBytes += bytes
      },
      close: () => {
        this.#open.delete(name)
        return engine.close()
      },
    }
  }

  #allocate(name: string, open: Pick<OpenEngine, 'failure'>, bytes: number): void {
    if (bytes > this.#disk.freeBytes())
      open.failure ??= new EngineFault('io', name, 'ENOSPC', { errno: 'ENOSPC' })
    if (open.failure !== null) throw open.failure
    this.#disk.engineBytes.set(name, (this.#disk.engineBytes.get(name) ?? 0) + bytes)
  }
}

export function engineUsage(dataBytes: number, rangeDeletedBytes: number): EngineUsage {
  return { dataBytes, compactionBytes: dataBytes, flushBytes: 0, temporaryBytes: 0, rangeDeletedBytes }
}

async function bytesIn(engine: Engine, { from, to }: EngineKeyRange): Promise<number> {
  const records = await engine.range({ from, to, limit: Number.MAX_SAFE_INTEGER })
  return records.reduce((sum, { key, value }) => sum + key.length + value.length, 0)
}

function bytesOf(operation: EngineOperation): number {
  if (operation.kind === 'deleteRange') return operation.from.length + operation.to.length
  return operation.key.length + (operation.kind === 'put' ? operation.value.length : 0)
}
