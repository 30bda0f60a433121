/**
 * A step's own reads and writes of rows. A repeated step repeats them, unless a later call of its earlier run has superseded them:
 * a copy must not run again after its source was dropped, nor a seed after its rows were backfilled.
 */
import { invalidArgument } from '../../api/arguments.ts'
import type { RowChange } from '../../api/operations/write-operations.ts'
import { hasCode } from '../queues/queue-calls.ts'
import { hasGeneratedIds } from '../tables/row-changes.ts'
import { DESTRUCTIVE, DISPLACING, type Entry, type RowCalls, type StepRecord } from './step-record.ts'

/** Bounds the size of an entry. */
const RESULT_CHARS_MAX = 16_384
const WRITE = /^(Insert|Upsert|Update|Delete)/
const NO_PAGE = { rows: [], next: null }
const EMPTY: Readonly<Record<string, unknown>> = {
  get: [],
  query: [],
  countBy: [],
  count: 0,
  page: NO_PAGE,
  scan: NO_PAGE,
}

export class StepRows {
  /** The tables that this run has read or written. */
  readonly touched: Set<string> = new Set()
  /** The tables that this run has written or created. Their later writes may depend on that, so none is skipped. */
  readonly rewritten: Set<string> = new Set()
  /** The backfills whose tables the step has not written since they ended. */
  readonly unsealed: Set<Entry> = new Set()
  readonly #record: StepRecord
  readonly #warn: (message: string) => void
  readonly #succeeded: RowCalls = {}
  readonly #started = new Map<string, number>()
  /** The entries on whose account this run has skipped a call. */
  readonly #relied = new Set<Entry>()
  readonly #running: string[] = []
  #isConcurrent = false
  #resultChars = 0

  constructor(record: StepRecord, warn: (message: string) => void) {
    this.#record = record
    this.#warn = warn
  }

  /** The entries for which calls were skipped, and which the step has not reached. */
  get awaited(): Entry[] {
    return [...this.#relied].filter((entry) => this.#record.unclaimed.has(entry))
  }

  /** A new destructive call may depend on writes that this run has skipped. */
  refuseAfterSkips({ call, name }: Entry): void {
    const [awaited] = this.awaited
    if (awaited !== undefined && !this.#isConcurrent)
      throw invalidArgument(
        `the step has a new ${call}('${name}') before ${awaited.call}('${awaited.name}'), which it has already applied; move the new call after that one`,
      )
  }

  /** The value of `supersedes` for a new entry. Concurrent work on another table may be unfinished, so it is left out. */
  supersededBy(call: string, name: string): RowCalls | undefined {
    if (!this.touched.has(name)) return undefined
    const isCovered = (key: string): boolean =>
      (DESTRUCTIVE.includes(call) && !this.#isConcurrent) || key.endsWith(` ${name}`)
    return structuredClone(
      Object.fromEntries(Object.entries(this.#succeeded).filter(([key]) => isCovered(key))),
    )
  }

  /** A superseded read follows a rename. It finds a dropped table empty, if the step had written its rows elsewhere. */
  read(
    block: string,
    operation: string,
    name: string,
    send: (name: string) => Promise<unknown>,
  ): Promise<unknown> {
    const key = `${operation}${block} ${name}`
    const position = this.#start(key)
    let current = name
    for (const entry of this.#record.unclaimed) {
      const calls = entry.supersedes ?? {}
      if (entry.name !== current || (current === name && calls[key] === undefined)) continue
      const isCopied = entry.call === 'drop' && Object.keys(calls).some((one) => WRITE.test(one))
      const result =
        calls[key]?.results[position] ?? (isCopied ? structuredClone(EMPTY[operation]) : undefined)
      if (entry.call !== 'rename' && (entry.call !== 'drop' || result === undefined)) continue
      // The step will drop the table again, so it needs the rows that the table has now. A count checks the earlier copy.
      if (isReset(this.#record, entry) && !(isCopied && operation === 'count')) {
        const read = send(current).catch((error: Error) =>
          hasCode(error, 'collectionNotFound') ? result : Promise.reject(error),
        )
        return this.#count(key, name, position, read)
      }
      this.#relied.add(entry)
      if (result !== undefined) return this.#count(key, name, position, Promise.resolve(result))
      current = entry.to as string
    }
    return this.#count(key, name, position, send(current))
  }

  /** Each `once` block counts its own writes, because a repeated step may skip the block. */
  write(
    block: string,
    [method, name, rows, , options]: RowChange,
    send: () => Promise<unknown>,
  ): Promise<unknown> {
    const key = `${method}${block} ${name}`
    const position = this.#start(key)
    const entry = [...this.#record.unclaimed].find(
      ({ supersedes }) => position < (supersedes?.[key]?.count ?? 0),
    )
    if (entry === undefined || this.rewritten.has(name))
      return this.#count(key, name, position, this.commit([name], send))
    this.#relied.add(entry)
    this.#warn(
      `skips its writes to '${name}' before ${entry.call}('${entry.name}'), which it has already applied; put new writes after that call`,
    )
    const isPut = method === 'Insert' || method === 'Upsert'
    const isUnknown = (options?.returning ?? options?.by) !== undefined || hasGeneratedIds(rows)
    const derived = isUnknown ? [] : isPut ? rows.flatMap(({ id }) => id ?? []) : 0
    return this.#count(
      key,
      name,
      position,
      Promise.resolve(entry.supersedes?.[key]?.results[position] ?? derived),
    )
  }

  /** Sends a write to these tables at once, which keeps the call order. */
  async commit(names: readonly string[], send: () => Promise<unknown>): Promise<unknown> {
    for (const name of names) for (const set of [this.touched, this.rewritten]) set.add(name)
    const seals = [...this.unsealed]
      .filter(
        (entry) =>
          names.includes(entry.name) && this.unsealed.delete(entry) && this.#record.entries.includes(entry),
      )
      .map((entry) => this.#record.store.overwrite(Object.assign(entry, { isSealed: true })))
    return (await Promise.all([send(), ...seals]))[0]
  }

  #start(key: string): number {
    const position = this.#started.get(key) ?? 0
    this.#started.set(key, position + 1)
    return position
  }

  /** Keeps only counts and IDs, because the readers of the journal may have no grant on the table. */
  async #count(key: string, name: string, position: number, call: Promise<unknown>): Promise<unknown> {
    this.touched.add(name)
    this.#isConcurrent ||= this.#running.length > 0 && this.#running[0] !== name
    this.#running.push(name)
    const result = await call.finally(() => this.#running.splice(this.#running.lastIndexOf(name), 1))
    const calls = (this.#succeeded[key] ??= { count: 0, results: [] })
    calls.count = Math.max(calls.count, position + 1)
    const isKept =
      typeof result === 'number' ||
      (WRITE.test(key) && Array.isArray(result) && typeof result[0] !== 'object')
    const chars = isKept
      ? String(result).length + 4 * Math.max(1, position - calls.results.length)
      : RESULT_CHARS_MAX
    // IDs leave half of the space to counts, with which a step checks its copy.
    if (this.#resultChars + chars < RESULT_CHARS_MAX / (WRITE.test(key) ? 2 : 1)) {
      this.#resultChars += chars
      calls.results[position] = structuredClone(result)
    }
    return result
  }
}

/** Whether the step could still redo its work on the entry's table: it has since neither destroyed other data that it had used, nor ended a `once` block. */
export function isRedoable(record: StepRecord, entry: Entry): boolean {
  return !record
    .after(entry)
    .some(({ call, name, supersedes }) =>
      name === entry.name
        ? call === 'rename'
        : call === 'once' || (DESTRUCTIVE.includes(call) && supersedes !== undefined),
    )
}

/** Whether the entry is the drop of "drop, create, fill". The step repeats the writes, so it must repeat the drop too. */
export function isReset(record: StepRecord, entry: Entry): boolean {
  const later = record.after(entry)
  const isPublished = later.some(({ call, to }) => to === entry.name && DISPLACING.includes(call))
  return (
    entry.call === 'drop' &&
    !isPublished &&
    isRedoable(record, entry) &&
    later.some((one) => creates(one, entry.name))
  )
}

export function creates(entry: Entry, name: string): boolean {
  return (
    ['create', 'snapshots.startRestore'].includes(entry.call) && entry.name === name && entry.target === null
  )
}
