/**
 * A step's plain reads and writes have no names, and a repeated step makes them again. That is usually right: a repeated copy
 * picks up the values that the application has written since. But the earlier run may have gone on to drop the source of the
 * copy, or to convert its target, and the same write would now destroy data.
 *
 * The entry of each such call therefore summarizes the reads and writes before it. Until a repeated step reaches that call, it
 * skips the writes that write-rules.ts finds superseded, and reports them. If the data that they would have copied has changed
 * since, the step stops before it drops that data.
 */
import { crc32 } from 'node:zlib'
import type { Row } from '../../../api/api.ts'
import { invalidArgument, isPlainObject } from '../../../api/arguments.ts'
import type { RowChange } from '../../../api/operations/write-operations.ts'
import { toWideJson } from '../../../base/json/wide-json.ts'
import { hasCode } from '../../queues/queue-calls.ts'
import { type CallSummary, type Entry, FIELDS_MAX, type RowCalls, type StepRecord } from '../step-record.ts'
import { watchFields, wordsOf } from './used-fields.ts'
import { describeWrite, isReset, isSuperseded, removesSource, WRITE } from './write-rules.ts'

type Send = () => Promise<unknown>

/** Bounds the size of an entry. */
const RESULT_CHARS_MAX = 16_384
/** A loop that runs until its writes have taken effect would never end while they are skipped. */
const EXTRA_CALLS_MAX = 10_000
/** The summary of a step's key commands. It has no table, and only its checksum counts. */
const KEY_WRITES = 'keys'
const NO_PAGE = { rows: [], next: null }
/** The result of each read of an empty table. */
const EMPTY: Readonly<Row> = { get: [], query: [], countBy: [], count: 0, page: NO_PAGE, scan: NO_PAGE }

export class StepRows {
  /** The tables that this run has written or created. Its later writes to them may depend on that, so none is skipped. */
  readonly rewritten: Set<string> = new Set()
  /** The finished backfills that a write must seal (see `Entry.isSealed`), with the fields by which each selects its rows. */
  readonly unsealed: Map<Entry, readonly string[]> = new Map()
  /** The tables and fields with values that a skipped write or a backfill has missed. The field `*` stands for all. */
  readonly uncopied: (readonly [table: string, field: string])[] = []
  readonly #record: StepRecord
  readonly #warn: (message: string) => void
  readonly #succeeded: RowCalls = {}
  /** The number and the checksum of the calls of each kind that this run has started. */
  readonly #started = new Map<string, { readonly count: number; readonly checksum: number }>()
  /** The tables that this run has read or written. */
  readonly #touched = new Set<string>()
  /** The entries of an earlier run that made this run skip a call, such as a drop of the table that the call reads. */
  readonly #relied = new Set<Entry>()
  /** The entries that made this run skip a call, and for which it has yet to compare its values with the earlier run's. */
  readonly #unchecked = new Set<Entry>()
  /** The fields that this run has used, for each table that it has read. */
  readonly #used = new Map<string, Set<string>>()
  /** The key of each call in progress. */
  readonly #running: string[] = []
  /** Set once this run has skipped a call other than a key command. */
  #hasSkippedData = false
  #isConcurrent = false
  #hasConcurrentWrites = false
  #resultChars = 0

  constructor(record: StepRecord, warn: (message: string) => void) {
    this.#record = record
    this.#warn = warn
  }

  /** The entries that made this run skip a call, and that it has not reached yet. */
  get awaited(): Entry[] {
    return [...this.#relied].filter((entry) => this.#record.isAhead(entry))
  }

  /** Refuses a destructive call that was put between skipped writes and the call that superseded them. It may need those writes. */
  refuseAfterSkips({ call, name }: Entry): void {
    const [awaited] = this.awaited
    if (awaited !== undefined && !this.#isConcurrent)
      throw invalidArgument(
        `the step has a new ${call}('${name}') before ${awaited.call}('${awaited.name}'), which it has already applied; move the new call after that one`,
      )
  }

  /** Refuses to drop a table, or one of its fields, that has values which this run could not copy. */
  requireCopied(name: string, field = ''): void {
    this.#compareSources()
    if (this.uncopied.some(([table, one]) => table === name && (field === '' || [field, '*'].includes(one))))
      throw invalidArgument(
        `the repeated step stops before it drops '${name}${field && `.${field}`}': its earlier calls are applied, but have missed rows that were written since; end the step here, copy those rows in a new step, and drop in another`,
      )
  }

  /** Returns the fields of a table that this run has used. They include `*` if it has read the table at all. */
  usedFields(name: string): ReadonlySet<string> {
    return this.#used.get(name) ?? new Set()
  }

  /** Returns `lostSources` for an entry whose call removes or converts `fields`. */
  lostSources({ name, lostSources = [] }: Entry, fields: Iterable<string>): string[] {
    return [...fields].filter((one) => this.usedFields(name).has(one) || lostSources.includes(one))
  }

  /** Whether a second run of the write would leave the same rows. */
  isRepeatable(change: RowChange): boolean {
    return describeWrite(change, this.#succeeded, this.usedFields(change[1])).isRepeatable
  }

  /** Records which fields the step uses of the rows that a handle is about to return. */
  watch(name: string, rows: readonly Row[]): void {
    for (const row of rows) watchFields(row, this.#use(name, []), row)
  }

  /** Records the fields that a read selects or aggregates by. A count only checks a copy, so it uses none. */
  noteArguments(name: string, operation: unknown, args: unknown): void {
    this.#use(name, operation === 'count' || operation === 'get' ? [] : wordsOf(args))
  }

  /** Carries the used and uncopied fields over to the new name of a table, or with `field`, of one of its fields. */
  noteRename(name: string, to: string, field?: string): void {
    this.#compareSources()
    const table = field === undefined ? to : name
    const renamed = (one: string): string => (one === field ? to : one)
    if (this.#used.has(name)) this.#use(table, Array.from(this.usedFields(name), renamed))
    for (const [, one] of this.uncopied.filter(([other]) => other === name))
      this.uncopied.push([table, renamed(one)])
  }

  #use(name: string, fields: readonly string[]): Set<string> {
    const used = this.#used.get(name) ?? new Set(['*'])
    for (const field of fields) used.add(field)
    this.#used.set(name, used)
    return used
  }

  /** Returns `supersedes` for a new entry. Concurrent writes to another table may be unfinished, so they are left out. */
  supersededBy(name: string): RowCalls | undefined {
    if (!this.#touched.has(name) && !this.#used.has(name)) return undefined
    const isCovered = (key: string): boolean => tableOf(key) === name || !this.#hasConcurrentWrites
    return structuredClone(
      Object.fromEntries(Object.entries(this.#succeeded).filter(([key]) => isCovered(key))),
    )
  }

  /**
   * Sends a read. If the earlier run went on to rename the table, the read uses the new name. If that run copied the table and
   * dropped it, the read finds no rows, which ends the loop of the copy, and a count returns its earlier result.
   */
  read(
    key: string,
    operation: string,
    name: string,
    send: (name: string) => Promise<unknown>,
  ): Promise<unknown> {
    const position = this.#start(key).count
    let current = name
    for (const entry of this.#record.ahead) {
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
      if (result !== undefined)
        return this.#count(key, name, position, this.#skip(`reads of '${name}'`, entry, result))
      current = entry.to as string
    }
    return this.#count(key, name, position, send(current))
  }

  /** Records the checksums of rows that the step has read. Without `rows`, it counts a read inside a transaction. */
  noteRead(key: string, name: string, rows?: readonly Row[]): void {
    this.#touched.add(name)
    const summary = this.#summaryOf(key)
    if (rows === undefined) summary.count += 1
    for (const row of rows ?? []) {
      const values = (summary.values ??= Object.create(null) as Record<string, number>)
      for (const [field, value] of Object.entries(row))
        if (field in values || Object.keys(values).length < FIELDS_MAX)
          values[field] = (values[field] ?? 0) + (value === null ? 0 : checksumOf([row['id'], value]))
    }
  }

  /** Sends a write to one table, or skips it. `recover` builds the result of a skipped write from the recorded count or IDs. */
  async write(
    block: string,
    change: RowChange,
    send: Send,
    recover: (recorded: unknown) => unknown,
  ): Promise<unknown> {
    const [method, name] = change
    const key = `${method}${block} ${name}`
    const before = this.#start(key, change)
    const write = describeWrite(change, this.#succeeded, this.usedFields(name))
    const ahead = this.#record.ahead.filter(({ supersedes }) => supersedes?.[key] !== undefined)
    const entry = ahead.find((one) => isSuperseded(write, one, ahead, this.#succeeded))
    const earlier = (entry ?? ahead[0])?.supersedes?.[key]
    // A write that follows exactly the writes of the earlier run is a new one, such as the copy of a newer row.
    const isNew =
      before.count === earlier?.count &&
      (earlier.checksum === undefined ? entry?.call !== 'dropField' : earlier.checksum === before.checksum)
    const isSent = entry === undefined || isNew || this.rewritten.has(name)
    if (isSent && !write.isFill) this.rewritten.add(name)
    if (isNew && entry !== undefined) this.#unchecked.delete(entry)
    const call = isSent
      ? this.#send([change], send)
      : this.#skip(`writes to '${name}'`, entry, recover(earlier?.results[before.count]))
    const result = await this.#count(key, name, before.count, call)
    const summary = this.#summaryOf(key)
    summary.checksum = this.#started.get(key)?.checksum ?? 0
    summary.fields = [...new Set([...(summary.fields ?? []), ...write.fields])].slice(0, FIELDS_MAX)
    // A repeated copy overwrites its own values, and so looks like a conversion. The first run's verdict stands.
    summary.isRepeatable = summary.isRepeatable !== false && (earlier?.isRepeatable ?? write.isRepeatable)
    return result
  }

  /** Sends a transaction, commit, job or key command. After a read of data that the step has dropped or converted, it returns `skipped` instead. */
  commit(
    block: string,
    changes: readonly RowChange[],
    send: Send,
    skipped: unknown,
    command?: unknown,
  ): Promise<unknown> {
    if (command !== undefined) {
      const summary = this.#summaryOf(KEY_WRITES)
      summary.checksum = checksumOf(command, summary.checksum)
    }
    const entry = this.#record.ahead.find(
      (one) =>
        one.block.startsWith(block) &&
        removesSource(one) &&
        // The step may have read the table under a former name.
        (this.#used.has(one.name) ||
          this.awaited.some(({ call, to }) => call === 'rename' && to === one.name)) &&
        !isReset(this.#record, one),
    )
    if (entry !== undefined)
      return this.#skip('transactions, jobs and writes to keys', entry, skipped, command !== undefined)
    for (const [, name] of changes) for (const set of [this.#touched, this.rewritten]) set.add(name)
    return this.#send(changes, send)
  }

  /**
   * Sends a key command. If it follows the drop of a table that the step had read, a repeated step has found that table
   * empty. It then stops rather than replace a value that the earlier run may have saved from the rows.
   */
  writeKey(command: readonly unknown[], send: Send): Promise<unknown> {
    const { entries, store } = this.#record
    const entry = entries.findLast(
      (one) => one.call === 'drop' && one.supersedes && !this.#record.isAhead(one),
    )
    const key = checksumOf(command.slice(0, 2))
    if (entry === undefined || this.#start(`key ${key}`).count > 0) return send()
    const [known, checksum] = [(entry.laterWrites ??= {}), checksumOf(command)]
    if (this.#relied.has(entry) && (known[key] ?? checksum) !== checksum)
      throw invalidArgument(
        `the step has already dropped '${entry.name}' and written the key '${String(command[1])}', and would now write other values; remove the applied calls from the step`,
      )
    if (Object.keys(known).length >= FIELDS_MAX) return send()
    known[key] = checksum
    return Promise.all([store.overwrite(entry), send()]).then(([, reply]) => reply)
  }

  /** Seals the backfills that could mistake the written rows for unconverted ones. It sends at once, which keeps the call order. */
  async #send(changes: readonly RowChange[], send: Send): Promise<unknown> {
    const seals: Promise<unknown>[] = []
    for (const [entry, fields] of this.unsealed) {
      const seal = ([, name, , , options]: RowChange): boolean =>
        name === entry.name && (fields.length === 0 || fields.some((one) => one in (options?.changes ?? {})))
      if (changes.some(seal) && this.unsealed.delete(entry) && this.#record.entries.includes(entry))
        seals.push(this.#record.store.overwrite(Object.assign(entry, { isSealed: true })))
    }
    return (await Promise.all([send(), ...seals]))[0]
  }

  async #skip(what: string, entry: Entry, result: unknown, isKeyWrite = false): Promise<unknown> {
    this.#hasSkippedData ||= !isKeyWrite
    for (const [key, { count }] of Object.entries(this.#succeeded))
      if (count > (entry.supersedes?.[key]?.count ?? count) + EXTRA_CALLS_MAX)
        throw invalidArgument(
          `the repeated step does not get past its ${what}, which it skips because it has applied ${entry.call}('${entry.name}'); remove the applied calls from the step`,
        )
    for (const set of [this.#relied, this.#unchecked]) set.add(entry)
    this.#warn(
      `skips its ${what} before ${entry.call}('${entry.name}'), which it has already applied; put new calls after that one`,
    )
    return result
  }

  /** Once the step has reached an entry that made it skip writes, finds the fields whose values differ from the earlier run's. */
  #compareSources(): void {
    for (const entry of this.#unchecked) {
      if (this.#record.isAhead(entry)) continue
      this.#unchecked.delete(entry)
      const { supersedes: earlier = {}, lostSources } = entry
      // Key commands with the same arguments as in the earlier run have missed nothing, even if another writer has changed the rows.
      if (!this.#hasSkippedData && earlier[KEY_WRITES]?.checksum === this.#succeeded[KEY_WRITES]?.checksum)
        continue
      const calls = Object.entries(this.#succeeded)
      // Release 0.8 stored no checksums, but further writes show that there are further rows.
      const hasMoreRows =
        !lostSources &&
        calls.some(([key, { count }]) => WRITE.test(key) && count > (earlier[key]?.count ?? count))
      for (const [key, { values = {} }] of calls) {
        const name = tableOf(key)
        // The reads of a transaction have no checksums, so any field that it has used may have changed.
        const isUnknown =
          hasMoreRows || (entry.call === 'dropField' && key === `read${entry.block} ${entry.name}`)
        for (const field of this.usedFields(name)) {
          if (field === '*' || (name === entry.name && lostSources?.includes(field))) continue
          const [before, now] = [earlier[key]?.values?.[field], values[field]]
          if (isUnknown || (before ?? now) !== (now ?? before)) this.uncopied.push([name, field])
        }
      }
    }
  }

  /** Counts a call as started, and returns the state before it. */
  #start(key: string, change?: RowChange): { readonly count: number; readonly checksum: number } {
    this.#compareSources()
    const before = this.#started.get(key) ?? { count: 0, checksum: 0 }
    this.#started.set(key, { count: before.count + 1, checksum: before.checksum + checksumOf(change) })
    return before
  }

  #summaryOf(key: string): CallSummary {
    return (this.#succeeded[key] ??= { count: 0, results: [] })
  }

  /** Records a call once it has succeeded. It keeps no rows, because the readers of the journal may have no grant on the table. */
  async #count(key: string, name: string, position: number, call: Promise<unknown>): Promise<unknown> {
    this.#touched.add(name)
    const [other = key] = this.#running
    this.#isConcurrent ||= tableOf(other) !== name
    this.#hasConcurrentWrites ||= tableOf(other) !== name && (WRITE.test(key) || WRITE.test(other))
    this.#running.push(key)
    const result = await call.finally(() => this.#running.splice(this.#running.lastIndexOf(key), 1))
    const calls = this.#summaryOf(key)
    calls.count = Math.max(calls.count, position + 1)
    const ids = WRITE.test(key) && Array.isArray(result) ? result.map((one: Row) => one['id'] ?? one) : null
    const kept = typeof result === 'number' ? result : ids
    const chars = toWideJson(kept).length + 4 * Math.max(1, position - calls.results.length)
    // IDs may fill only half of the space. The rest is for counts, with which a step checks its copy.
    if (kept !== null && this.#resultChars + chars < RESULT_CHARS_MAX / (WRITE.test(key) ? 2 : 1)) {
      this.#resultChars += chars
      calls.results[position] = kept
    }
    return result
  }
}

function tableOf(key: string): string {
  return key.slice(key.lastIndexOf(' ') + 1)
}

/** The callers add these checksums up, so the order of the rows does not matter. Vectors and bytes are too large for JSON. */
function checksumOf(value: unknown, seed = 0): number {
  // For an empty view, the `crc32` of Node.js 22 returns either the seed or 0, depending on how the view was allocated.
  if (ArrayBuffer.isView(value)) return value.byteLength === 0 ? seed : crc32(value as Uint8Array, seed)
  if (!isPlainObject(value) && !(Array.isArray(value) && value.some((item) => typeof item === 'object')))
    return crc32(toWideJson([value]), seed)
  return Object.entries(value).reduce((sum, [key, one]) => checksumOf(one, crc32(key, sum)), seed)
}
