/**
 * Keys, rows and jobs of mixed sizes, with a model of the acknowledged writes. A value follows from its item and version, so the
 * model holds only versions. Writes are idempotent, and are retried after transient errors.
 */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Database, HoldfastError } from '../../../src/index.ts'

const VALUE_BYTES_MIN = 100
const VALUE_BYTES_MAX = 8_000_000
/** The data of a job is limited to 1 MiB. */
const JOB_BYTES_MAX = 1_000_000
const NOISE = createHash('shake256', { outputLength: VALUE_BYTES_MAX }).digest('base64')
const TRANSIENT_CODES = new Set(['memoryExhausted', 'OOM', 'deadlineExceeded', 'outcomeUnknown'])
const RETRY_TIMEOUT_MS = 180_000
const LIGHT_LOAD = { pauseMs: 100, bytesMax: 50_000 }
const GOLDEN_RATIO = (1 + Math.sqrt(5)) / 2

type Item = { readonly kind: 'key' | 'row' | 'job'; readonly name: string; readonly bytes: number }
export type Versions = ReadonlyMap<Item, number>

export class MixedWorkload {
  /** The last acknowledged version of each item. */
  readonly versions = new Map<Item, number>()
  /** The number of retries by error code. */
  readonly retries: Record<string, number> = {}
  readonly items: readonly Item[]
  writtenBytes = 0
  /** Once `writtenBytes` reaches this, the writers pause between writes and skip the large items. */
  burstEndBytes = Number.POSITIVE_INFINITY
  readonly #busy = new Set<Item>()
  #writeCount = 0

  constructor(totalBytes: number) {
    this.items = planItems(totalBytes)
  }

  /** Writes the items in turn until `isDone`, and reads some of them back. May run concurrently with itself. */
  async run(db: Database, isDone: () => boolean): Promise<void> {
    const client = await this.#retry(() => openClient(db))
    while (!isDone()) {
      const isLight = this.writtenBytes >= this.burstEndBytes
      if (isLight) await sleep(LIGHT_LOAD.pauseMs)
      const number = this.#writeCount++
      const item = this.items[number % this.items.length] as Item
      const version = (this.versions.get(item) ?? 0) + 1
      if (this.#busy.has(item) || (item.kind === 'job' && version > 1)) continue
      if (isLight && item.bytes > LIGHT_LOAD.bytesMax) continue
      this.#busy.add(item)
      await this.#retry(() => client[item.kind].write(item.name, contentOf(item, version)))
      this.versions.set(item, version)
      this.writtenBytes += item.bytes
      if (number % 7 === 0) check(item, await this.#retry(() => client[item.kind].read(item.name)), version)
      this.#busy.delete(item)
    }
  }

  /** Checks that every item is intact, and no older than in `acknowledged`. Consumes the jobs. */
  async verify(db: Database, acknowledged: Versions): Promise<void> {
    const client = await this.#retry(() => openClient(db))
    const delivered = new Map<string, string>()
    const queue = db.queues.get<string>('jobs')
    const worker = queue.work(({ data }) => void delivered.set(data.split(' ', 2)[1] as string, data), {
      concurrency: 8,
    })
    try {
      for (const [item, version] of acknowledged)
        if (item.kind !== 'job')
          check(item, await this.#retry(() => client[item.kind].read(item.name)), version)
      for (const endMs = performance.now() + RETRY_TIMEOUT_MS; ; await sleep(100)) {
        const { waiting, delayed, active } = await this.#retry(() => queue.stats())
        if (waiting + delayed + active === 0) break
        assert(performance.now() < endMs, 'the queue did not drain')
      }
    } finally {
      await worker.stop()
    }
    for (const item of acknowledged.keys()) if (item.kind === 'job') check(item, delivered.get(item.name), 1)
  }

  async #retry<Result>(call: () => Promise<Result>): Promise<Result> {
    for (const endMs = performance.now() + RETRY_TIMEOUT_MS; ; await sleep(250)) {
      try {
        return await call()
      } catch (error) {
        if (!(error instanceof HoldfastError && TRANSIENT_CODES.has(error.code))) throw error
        if (performance.now() > endMs) throw error
        this.retries[error.code] = (this.retries[error.code] ?? 0) + 1
      }
    }
  }
}

type Accessor = {
  write(name: string, value: string): Promise<unknown>
  read(name: string): Promise<string | null | undefined>
}

async function openClient(db: Database): Promise<Record<Item['kind'], Accessor>> {
  const rows = await db.tables.create('documents', { schema: { body: 'string' } })
  const queue = db.queues.get<string>('jobs')
  const jobIds = new Map<string, string>()
  return {
    key: { write: (name, value) => db.keys.set(name, value), read: (name) => db.keys.get(name) },
    row: {
      write: (name, body) => rows.upsert([{ id: Number(name), body }]),
      read: async (name) => (await rows.get([Number(name)]))[0]?.body,
    },
    job: {
      write: async (dedupeKey, data) => jobIds.set(dedupeKey, await queue.add(data, { dedupeKey })),
      read: async (name) => (await queue.get(jobIds.get(name) as string))?.data,
    },
  }
}

/**
 * Sizes are log-uniform. Half of the keys share a slot and sort by size, small ones first, which defeats any page limit that is
 * estimated from the previous records.
 */
function planItems(totalBytes: number): readonly Item[] {
  const items: Item[] = []
  for (let number = 0, plannedBytes = 0; plannedBytes < totalBytes; number++) {
    const kind = (['key', 'key', 'row', 'job'] as const)[number % 4] as Item['kind']
    const bytesMax = kind === 'job' ? JOB_BYTES_MAX : VALUE_BYTES_MAX
    const exponent = 1 - ((Math.floor(number / 4) * GOLDEN_RATIO) % 1)
    const bytes = Math.round(VALUE_BYTES_MIN * (bytesMax / VALUE_BYTES_MIN) ** exponent)
    const prefix = number % 4 === 0 ? `{tenant}:${bytes < 2_000 ? 'a' : bytes > 2_000_000 ? 'b' : 'c'}:` : ''
    items.push({ kind, name: `${prefix}${number}`, bytes })
    plannedBytes += bytes
  }
  return items
}

function contentOf({ name, bytes }: Item, version: number): string {
  const header = `${version} ${name} `
  const offset = createHash('sha256').update(header).digest().readUInt16LE()
  return header + NOISE.slice(offset, offset + bytes - header.length)
}

function check(item: Item, value: string | null | undefined, versionMin: number): void {
  assert(typeof value === 'string', `${item.kind} ${item.name} is lost`)
  const version = Number.parseInt(value, 10)
  assert(version >= versionMin, `${item.kind} ${item.name} has version ${version}, not ${versionMin}`)
  assert(value === contentOf(item, version), `${item.kind} ${item.name} is corrupt`)
}
