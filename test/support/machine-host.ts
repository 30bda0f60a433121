/**
 * A minimal state machine host that keeps all records in one in-memory map. It follows the contract of
 * `src/base/machine.ts` exactly: fetch rounds, ordered writes and `clearsData`.
 *
 * `isCold` empties the view's cache before each command, so that every read needs a fetch; the outcome must be the same
 * as with a warm cache. `readsPerRound` limits the keys and ranges that one round supplies.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../src/base/bytes.ts'
import { StateHash } from '../../src/base/hash64.ts'
import {
  type Context,
  type Done,
  type Found,
  type KeyRange,
  type KeyValue,
  type Machine,
  type MachineView,
  META_PARTITION,
  META_PREFIX,
  NEED_ROUNDS_MAX,
  type Need,
  type NeedTime,
  partOf,
  type QueryContext,
  type RangePart,
  type Steps,
  type Walk,
  type WalkSource,
  type Write,
} from '../../src/base/machine.ts'

export type MachineHost<Command, Reply> = {
  /** Executes the command as a log entry and applies its writes. */
  execute(command: Command, context: Context): Done<Reply>
  query(command: Command, context: QueryContext): Done<Reply> | NeedTime
  /** All records in key order. */
  records(): readonly KeyValue[]
  /** The number of fetch rounds of the last command. */
  readonly rounds: number
  /** How often the last executed command yielded to the host, and how many point reads it made. */
  readonly pauses: number
  readonly reads: number
  /** Keys that the last command wrote without reading them or supplying their old value. */
  readonly blindWrites: readonly ByteString[]
  /** The scope that the state machine receives with every command. */
  readonly scope: ByteString
  /** A lower bound on logical time. */
  readonly timeMs: number
  /** The hashes of the partitions in [from, to). */
  hashes(from: number, to: number): ByteString
}

export type MachineHostOptions = {
  readonly isCold?: boolean
  readonly readsPerRound?: number
}

const WALK_PAGE_RECORDS = 100
const WALK_FINISH_CALLS_MAX = 10_000

export function createMachineHost<Command, Reply>(
  machine: Machine<Command, Reply>,
  options: MachineHostOptions = {},
): MachineHost<Command, Reply> {
  const records = new Map<ByteString, ByteString>()
  let [rounds, pauses, reads] = [0, 0, 0]
  let blindWrites: readonly ByteString[] = []
  let scope: ByteString = ''
  let timeMs = 0
  const partitionOf = (key: ByteString): number => machine.partitionOf(key)
  const newView = (): FetchingView => makeView(records, options, partitionOf)

  function run<Outcome extends { readonly kind: string }>(
    step: (view: MachineView) => Outcome | Need,
    view = newView(),
  ): Exclude<Outcome, Need> {
    for (rounds = 0; rounds <= NEED_ROUNDS_MAX; rounds++) {
      const outcome = step(view)
      if (outcome.kind !== 'need') return outcome as Exclude<Outcome, Need>
      view.provide(outcome as Need)
    }
    throw new Error(`the state machine needed more than ${NEED_ROUNDS_MAX} fetch rounds`)
  }

  return {
    execute(command, context) {
      const asked = newView()
      const steps = machine.executeInSteps?.(asked, command, context) ?? null
      pauses = 0
      const resume = (view: MachineView): Done<Reply> | Need =>
        steps === null ? machine.execute(view, command, context) : nextOutcome(steps, () => pauses++)
      const done = run<Done<Reply>>(resume, asked)
      reads = asked.reads
      blindWrites = blindWriteKeys(done.writes, asked.keysRead)
      applyWrites(records, done, partitionOf)
      scope = done.scope ?? scope
      timeMs = Math.max(timeMs, context.timeMs, done.timeMs ?? 0)
      return done
    },
    query(command, context) {
      blindWrites = []
      const asked = run<Done<Reply> | NeedTime | Walk<Reply>>((view) => machine.query(view, command, context))
      const outcome = asked.kind === 'walk' ? walk(records, asked) : asked
      if (outcome.kind === 'done') assert(outcome.writes.length === 0 && !outcome.clearsData)
      return outcome
    },
    records: () => sorted(records),
    get rounds() {
      return rounds
    },
    get pauses() {
      return pauses
    },
    get reads() {
      return reads
    },
    get blindWrites() {
      return blindWrites
    },
    hashes: (from, to) => hashesOf(records, from, to, partitionOf),
    get scope() {
      return scope
    },
    get timeMs() {
      return timeMs
    },
  }
}

function walk<Reply>(
  records: ReadonlyMap<ByteString, ByteString>,
  { source, take, finish }: Walk<Reply>,
): Done<Reply> | NeedTime {
  const shown = show(records, source)
  for (let at = 0; at < shown.length; at += WALK_PAGE_RECORDS) {
    const needTime = take(shown.slice(at, at + WALK_PAGE_RECORDS))
    if (needTime !== null) return needTime
  }
  for (let calls = 0; calls < WALK_FINISH_CALLS_MAX; calls++) {
    const reply = finish()
    if (reply !== undefined) return { kind: 'done', reply, writes: [], clearsData: false }
  }
  throw new Error(`a long read did not finish within ${WALK_FINISH_CALLS_MAX} calls`)
}

function nextOutcome<Reply>(steps: Steps<Done<Reply>>, onPause: () => void): Done<Reply> | Need {
  for (; ; onPause()) {
    const { value } = steps.next()
    if (value !== null) return value
  }
}

function blindWriteKeys(writes: readonly Write[], read: ReadonlySet<ByteString>): readonly ByteString[] {
  return writes.filter(({ key, before }) => before === undefined && !read.has(key)).map(({ key }) => key)
}

function sorted(records: ReadonlyMap<ByteString, ByteString>): readonly KeyValue[] {
  return [...records.keys()].sort().map((key) => ({ key, value: records.get(key) as ByteString }))
}

function show(records: ReadonlyMap<ByteString, ByteString>, source: WalkSource): readonly Found[] {
  if (source.kind === 'nothing') return []
  if (source.kind === 'range')
    return sorted(records).filter(({ key }) => key >= source.from && key < source.to)
  const found: Found[] = []
  for (let next = source.keys.next(); next.done !== true; next = source.keys.next())
    found.push({ key: next.value, value: records.get(next.value) ?? null })
  return found
}

function applyWrites<Reply>(
  records: Map<ByteString, ByteString>,
  done: Done<Reply>,
  partitionOf: (key: ByteString) => number,
): void {
  if (done.clearsData) {
    for (const key of records.keys()) if (!key.startsWith(META_PREFIX)) records.delete(key)
  }
  for (const write of done.writes) {
    checkWrite(write, partitionOf)
    const before = records.get(write.key) ?? null
    assert(write.before === undefined || write.before === before, 'a write declares the wrong previous value')
    if (write.value === null) records.delete(write.key)
    else records.set(write.key, write.value)
  }
}

function checkWrite(write: Write, partitionOf: (key: ByteString) => number): void {
  assert(write.partition === partitionOf(write.key), 'the partition of a write does not match its key')
  assert((write.partition === META_PARTITION) === write.key.startsWith(META_PREFIX))
}

function hashesOf(
  records: ReadonlyMap<ByteString, ByteString>,
  from: number,
  to: number,
  partitionOf: (key: ByteString) => number,
): ByteString {
  const hash = new StateHash()
  for (const [key, value] of records) hash.add(partitionOf(key), key, value)
  return hash.lanesOf(from, to)
}

type FetchingView = MachineView & {
  readonly keysRead: ReadonlySet<ByteString>
  reads: number
  provide(need: Need): void
}

function makeView(
  records: ReadonlyMap<ByteString, ByteString>,
  { isCold = false, readsPerRound = Number.POSITIVE_INFINITY }: MachineHostOptions,
  partitionOf: (key: ByteString) => number,
): FetchingView {
  const knownKeys = new Set<ByteString>()
  const knownRanges = new Map<string, RangePart>()
  const keysRead = new Set<ByteString>()
  return {
    keysRead,
    reads: 0,
    get(key) {
      this.reads += 1
      keysRead.add(key)
      if (isCold && !knownKeys.has(key)) return undefined
      return records.get(key) ?? null
    },
    range: (range) => knownRanges.get(rangeName(range)),
    hashes: (from, to) => hashesOf(records, from, to, partitionOf),
    provide(need) {
      assert(need.keys.length + need.ranges.length > 0, 'a fetch request is empty')
      for (const key of need.keys.slice(0, readsPerRound)) knownKeys.add(key)
      for (const range of need.ranges.slice(0, readsPerRound)) {
        assert(!knownRanges.has(rangeName(range)), 'a range was requested twice')
        assert(range.from.startsWith(META_PREFIX) === range.to.startsWith(META_PREFIX))
        knownRanges.set(rangeName(range), readRange(records, range))
      }
    },
  }
}

function readRange(records: ReadonlyMap<ByteString, ByteString>, range: KeyRange): RangePart {
  const keys = [...records.keys()].filter((key) => key >= range.from && key < range.to).sort()
  return partOf(
    keys.map((key) => ({ key, value: records.get(key) as ByteString })),
    range,
  )
}

function rangeName(range: KeyRange): string {
  return `${range.limit} ${range.bytesMax} ${range.from.length} ${range.from}${range.to}`
}
