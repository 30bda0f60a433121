/**
 * A backfill updates a table that the application is using, and may be interrupted at any point. It passes over the rows
 * in key order. Each batch is a transaction that also advances the backfill's position in the journal, so it overwrites no
 * concurrent write, and neither a repeated step nor a second process updates a row again.
 *
 * While a step is interrupted, rows with random keys arrive behind the position. A resumed backfill therefore ends with a
 * catch-up pass over the rows that certainly lack its values. If it has missed any other row (replay/missed-rows.ts), the
 * step stops before it drops their source.
 */

import type { Collection, Id, Row, RowKey, Transaction } from '../../api/api.ts'
import { checkOptions, invalidArgument, isPlainObject } from '../../api/arguments.ts'
import { isIncrement } from '../../api/increment.ts'
import type { MigrationStep } from '../../api/migration-types.ts'
import { sizeOf } from '../../api/operations/value-size.ts'
import { unpackRows } from '../../api/packed-rows.ts'
import type { Where } from '../../api/where-types.ts'
import { toWideJson } from '../../base/json/wide-json.ts'
import {
  BUCKET_JOURNAL,
  bucketOf,
  COMPOSITE_KEY_NAME,
  compositeKey,
  valueInKey,
} from '../../collections/sharding.ts'
import type { HandleTransport } from '../handle-policy.ts'
import { hasCode } from '../queues/queue-calls.ts'
import { declaredFields } from '../tables/collections.ts'
import { OutsideWriteError } from '../transactions/outside-writes.ts'
import { type Journal, keyInBucket, type MigratedDatabase, type Position, START } from './journal.ts'
import { reserveName } from './named-changes.ts'
import type { OwnRows } from './own-writes.ts'
import { encodePassed } from './passed-rows.ts'
import { missedSources, setsOtherFields } from './replay/dry-runs.ts'
import { changedStep, entryOf, refuseSecondPass } from './replay/function-calls.ts'
import { missedFields } from './replay/missed-rows.ts'
import { withOverwritten } from './replay/placeholders.ts'
import { historyOf, restoreNames } from './replay/recorded-calls.ts'
import { watchFields, wordsOf } from './replay/used-fields.ts'
import {
  currentStep,
  fieldsChangedBy,
  keepPrecision,
  mapRows,
  outsideStep,
  type RunningStep,
} from './running-step.ts'
import { DISPLACING, digestOf, type Entry, FIELDS_MAX, isInDoubt, isUnreadable } from './step-record.ts'

type Context = {
  readonly transport: HandleTransport
  readonly db: MigratedDatabase
  readonly journal: Journal
  readonly step: RunningStep
}
type Request = {
  readonly handle: { readonly name: string }
  /** The table's name now. It differs from the handle's if an earlier run of the step went on to rename the table. */
  readonly currentName: string
  readonly change: (row: Row) => unknown
  readonly conditions: readonly Where[]
  /** All names of each renamed field. */
  readonly renamed: readonly (readonly string[])[]
  readonly hasNamedPartitions: boolean
  readonly shardBy?: string | undefined
  /** Identifies the rows that the backfill has passed, in the journal. */
  readonly passedKey: string
  /** The rows that an earlier run of the step changed after this backfill. The backfill leaves them as they are. */
  readonly ownRows: OwnRows
  readonly isCatchUp?: true
}
type Start = {
  /** Identifies the position in the journal. */
  readonly key: string
  readonly position: Position
  /** The application's handle, or one without a schema. */
  readonly table: Collection
  readonly isResumed: boolean
  /** False if an unnamed backfill has another `where` than the one with which it finished. */
  readonly isSameFilter: boolean
}
/** `rows` is the number of rows that the backfill has passed. */
type Ending = {
  readonly rows: number
  readonly isResumed: boolean
  /** Whether the function may run again, and the step has left its values alone, so that they show which rows lack them. */
  readonly mayCatchUp: boolean
  /** Whether missed rows have already been reported. */
  readonly hasMissed?: boolean
}

const FIRST_BATCH_ROWS = 16
/** These bound how long a batch occupies the node, and how long it may reserve its rows after a conflict. */
const BATCH_ROWS_MAX = 512
const BATCH_BYTES = 256 * 1024
const CALLBACKS_MS = 50

export function createBackfill(context: Context): MigrationStep['backfill'] {
  return (collection, change, options = {}) => {
    const step = currentStep() ?? context.step
    if (step.calls.hasEnded) step.warn('started a backfill after it had ended; await every call of a step')
    return step.calls.require(
      outsideStep(() => backfill({ ...context, step }, collection, change as Request['change'], options)),
    )
  }
}

async function backfill(
  context: Context,
  collection: unknown,
  change: Request['change'],
  options: { readonly name?: string | undefined; readonly where?: unknown },
): Promise<void> {
  const { db, step, transport } = context
  const { record } = step
  checkOptions('backfill()', options, ['name', 'where'])
  const handle =
    typeof collection === 'string' ? db.tables.get(collection) : (collection as Request['handle'] | null)
  if (typeof handle?.name !== 'string' || typeof change !== 'function')
    throw invalidArgument('backfill() takes a table and a function')
  const { name } = handle
  const conditions = 'where' in options ? [options.where as Where] : []
  const filter = toWideJson(conditions)
  const label = options.name
  if (label !== undefined) reserveName(step, 'backfill', label, name)
  const table = 'get' in handle ? (handle as Collection) : db.tables.get(name)
  const differsFrom = setsOtherFields.bind(null, table, change)
  const given = { call: 'backfill', name, label, code: String(change), options: filter, differsFrom } as const
  const [entry, isEdited] = await entryOf(step, given)
  if (entry.isDone && label === undefined)
    step.warn(`skips the rows that backfill ${entry.number} of '${name}' has already passed`)
  const isDisplaced = entry.isDone === true && record.isDisplaced(entry)
  const currentName = isDisplaced ? record.currentName(entry) : name
  const history = await historyOf(transport, currentName)
  if (isDisplaced && history?.createdMs !== entry.target) return
  // The key includes the table's creation time, so the backfill restarts if the step has created the table again.
  const target = history?.createdMs ?? 0
  const keyOf = (id: unknown): string => `backfill ${name} ${JSON.stringify(id)} ${step.scope} ${target}`
  const key = keyOf(entry.number ?? label)
  // The hashes of the passed rows cover the shard key, so they say nothing after a rebuild has changed it.
  const passedKey = `${key} ${history?.shardBy ?? 'id'}`
  const request = {
    handle,
    currentName,
    change,
    conditions,
    passedKey,
    ownRows: await step.ownWrites.load({ passedKey, shardBy: history?.shardBy }, entry, currentName),
    renamed: [],
    hasNamedPartitions: false,
    ...history,
  }
  const position = await context.journal.position(key)
  if (isDisplaced)
    return finish(context, request, entry, { rows: position.rows, isResumed: true, mayCatchUp: false })
  // Stop if release 0.7 began a backfill of this table, and the step now has only named ones. That release stored the
  // position under a number and wrote no entry, so a named backfill would convert the same rows again.
  const hasUnnamed = record.entries.some((one) => one.call === 'backfill' && one.name === name && one.number)
  if (!hasUnnamed && (await context.journal.hasStarted(keyOf(1))))
    throw changedStep(step, { ...entry, number: 1 })
  // A sealed backfill never runs again, even for new rows. One that release 0.7 finished (its entry has no target yet) is
  // sealed too, because the journal does not show what the step wrote afterwards.
  const isSealed = position.isDone && (entry.isSealed === true || entry.target === null)
  if (isSealed) step.warn(`skips a finished backfill of '${name}', also for the rows that were added since`)
  const isResumed = entry.sample !== undefined || (await context.journal.hasStarted(key))
  if (isEdited)
    entry.editedAfter ??=
      position.after === null ? 'its first rows' : `${position.rows} rows, up to ID ${position.after}`
  await record.save(entry, { target, isSealed })
  const isSameFilter = label !== undefined || entry.digest.endsWith(digestOf(filter))
  await runFrom(context, request, entry, { key, position, table, isResumed, isSameFilter })
}

/** Passes over the rows after the backfill's position, if it still may, and finishes it. */
async function runFrom(context: Context, request: Request, entry: Entry, start: Start): Promise<void> {
  const [{ step }, { name, isSealed }, { key, position, table, isResumed, isSameFilter }] = [
    context,
    entry,
    start,
  ]
  const { record } = step
  // Run a finished backfill again for the rows that were added since, unless the step has later dropped or rebuilt data
  // that the function may read.
  const later = record.appliedAfter(entry).filter((one) => one.name === name && record.unclaimed.has(one))
  const mayRun = !isSealed && !(position.isDone && hasLostFields(entry, request, later))
  const continues = mayRun && (!position.isDone || isSameFilter)
  const { rows } = continues
    ? await new Backfill(context, request, key, entry).run({ ...position, isDone: false })
    : position
  const missed = !mayRun && entry.sources === undefined ? await missedSources(table, request, rows) : null
  reportMissed(step, name, missed)
  // If a later backfill has changed the same fields, their values no longer show which rows this one has missed.
  const isOverwritten = later.some(({ sample }) =>
    sample?.fields.some((one) => entry.sample?.fields.includes(one)),
  )
  await finish(context, request, entry, {
    rows,
    isResumed,
    mayCatchUp: isResumed && mayRun && !isOverwritten,
    hasMissed: missed !== null,
  })
}

/**
 * Returns the fields from which the backfill computes its values, or `*` for all. A function that reads the ID counts as
 * reading all of them, because it can look up the whole row.
 */
function sourcesOf({ sources }: Entry, { conditions }: Request): string[] {
  return sources === undefined || sources.includes('id') ? ['*'] : [...sources, ...wordsOf(conditions)]
}

/** Whether the `later` calls have replaced the table, or have dropped a field that the backfill or its handle needs. */
function hasLostFields(entry: Entry, request: Request, later: readonly Entry[]): boolean {
  if (later.some(({ call, token }) => token ?? DISPLACING.includes(call))) return true
  const required = declaredFields(request.handle).fields.flatMap(({ name, isOptional }) =>
    isOptional ? [] : name,
  )
  const needed = [...sourcesOf(entry, request), ...(entry.sample?.fields ?? []), ...required]
  // A field that was renamed before a drop may be the dropped one.
  return later
    .slice(0, later.findLastIndex(({ call }) => call === 'dropField') + 1)
    .some(
      ({ call, to = '' }) =>
        ['dropField', 'renameField'].includes(call) && (needed.includes(to) || needed.includes('*')),
    )
}

/** Warns of rows that the backfill has missed, and prevents the step from dropping their `sources`. */
function reportMissed(step: RunningStep, name: string, sources: readonly string[] | null): void {
  if (sources === null) return
  step.warn(`cannot backfill all rows that were added to '${name}' while it was interrupted`)
  for (const field of sources) step.rows.uncopied.push([name, field])
}

/** Records a backfill as finished. A resumed one first catches up with the rows that it has missed, and reports the rest. */
async function finish(context: Context, request: Request, entry: Entry, ending: Ending): Promise<void> {
  const [{ db, step }, { name, sample }] = [context, entry]
  const table = db.tables.get(request.currentName)
  const orZero = (count: Promise<number>): Promise<number> =>
    count.catch((error: Error) => (isUnreadable(error) ? 0 : Promise.reject(error)))
  // A catch-up must not convert a row twice, so it takes only the rows that still have the one value that `where` selects in a
  // field that the function changes, as in `{ slug: null }`. Without such a condition, all of those fields must be null.
  const selected = Object.entries(request.conditions[0] ?? {}).filter(
    ([field, value]) => sample?.fields.includes(field) && (value === null || typeof value !== 'object'),
  )
  const lacking = selected.length > 0 ? selected : (sample?.fields ?? []).map((one) => [one, null] as const)
  const conditions = [...request.conditions, Object.fromEntries(lacking) as Where]
  const countUnfilled = (): Promise<number> =>
    orZero(countOthers(table, conditions, request.ownRows, step.signal))
  let unfilled = lacking.length === 0 ? 0 : await countUnfilled()
  const total = await orZero(table.count())
  const { counts = { total, unfilled } } = entry
  if (ending.mayCatchUp && unfilled > 0) {
    await catchUp(context, { ...request, conditions }, entry, lacking)
    unfilled = await countUnfilled()
  }
  const sources = sourcesOf(entry, request)
  // A backfill that cannot catch up may have lost a source of its function, which then shows nothing about these rows. The
  // application may have cleared values on purpose, so they count only if rows were added or removed.
  const hasNewUnfilled = !ending.mayCatchUp && unfilled > counts.unfilled && total !== counts.total
  const missed = hasNewUnfilled
    ? sources
    : ending.isResumed
      ? await missedFields(
          { ...request, ...ending, table, entry, sources, hasOtherTotal: total !== counts.total },
          step,
        )
      : null
  reportMissed(step, name, missed)
  await step.record.save(entry, { isDone: true, ...(missed === null && { counts: { total, unfilled } }) })
  step.rows.unsealed.set(
    entry,
    selected.flatMap(([field, value]) => (value === null ? field : [])),
  )
  // After a miss, the step marks nothing: its next changes could mark the missed rows, and so hide them from its next run.
  if (missed === null && !ending.hasMissed) watchOwnWrites(step, request, entry)
}

/** Counts the matching rows, except those that the step has changed itself. */
async function countOthers(
  table: Collection,
  and: readonly Where[],
  ownRows: OwnRows,
  signal: AbortSignal,
): Promise<number> {
  if (ownRows.isEmpty) return table.count({ where: { and } })
  let count = 0
  for await (const row of table.scan({ where: { and }, signal })) if (!ownRows.has(row)) count += 1
  return count
}

function watchOwnWrites(step: RunningStep, request: Request, { name, sample, sources = [] }: Entry): void {
  const { currentName, conditions, renamed, passedKey, shardBy } = request
  const withAllNames = (fields: readonly string[]): string[] =>
    fields.flatMap((field) => renamed.find((names) => names.includes(field)) ?? field)
  step.ownWrites.watch({
    tables: [name, currentName],
    passedKey,
    shardBy,
    selecting: withAllNames([...wordsOf(conditions), ...(sample?.fields ?? [])]),
    sources: withAllNames(sources),
  })
}

/** Passes over the rows that have the `lacking` values, from the first row. */
async function catchUp(
  context: Context,
  request: Request,
  entry: Entry,
  lacking: readonly (readonly [field: string, value: unknown])[],
): Promise<void> {
  // Discard a result that would leave the row unfilled. The first pass may already have applied it to this row.
  const change = async (row: Row): Promise<unknown> => {
    const result = (await request.change(row)) as Row | null
    return lacking.some(([field, value]) => result?.[field] !== undefined && result[field] !== value)
      ? result
      : null
  }
  const key = `catch-up ${context.transport.env.uniqueId()}`
  await new Backfill(context, { ...request, change, isCatchUp: true }, key, entry).run(START)
  entry.hasCaughtUp = true
}

/** One pass over the matching rows. */
class Backfill {
  readonly #context: Context
  readonly #request: Request
  readonly #key: string
  readonly #entry: Entry
  /**
   * A handle without a schema. It reads whole stored rows, so writing them back keeps the fields that the application's
   * handle lacks.
   */
  readonly #untyped: Collection
  #batchRows = FIRST_BATCH_ROWS

  constructor(context: Context, request: Request, key: string, entry: Entry) {
    this.#entry = entry
    this.#context = context
    this.#request = request
    this.#key = key
    this.#untyped = context.db.tables.get(request.handle.name)
  }

  async run(from: Position): Promise<Position> {
    const { journal, step, transport } = this.#context
    const { name } = this.#untyped
    let position = from
    const hadProgress = this.#entry.sample !== undefined
    await journal.requireOrder(this.#key, this.#request.shardBy, position)
    const { shardBy } = this.#request
    if (shardBy !== undefined) await journal.createBuckets()
    const total = position.rows + (await this.#untyped.count({ where: this.#remaining(position) }))
    while (!position.isDone) {
      const limit = this.#batchRows
      try {
        position = await (shardBy === undefined
          ? this.#batch(position, limit)
          : this.#bucketBatch(position, limit, shardBy))
      } catch (error) {
        if (hasCode(error, 'crossGroup') && position.journal === undefined)
          position = await journal.relocate(this.#key, await transport.call('hashTagOf', name))
        else if (limit > 1 && isTooLarge(error)) this.#batchRows = Math.ceil(limit / 4)
        else {
          // No row has changed, so the author may replace this backfill with any other.
          if (!hadProgress && position.rows === 0 && !isInDoubt(error))
            await Promise.allSettled([
              step.record.save(this.#entry, { sample: undefined, supersedes: undefined }),
            ])
          throw explainOutsideWrite(error)
        }
      }
      step.report({ collection: name, rows: position.rows, total: Math.max(total, position.rows) })
    }
    return position
  }

  #remaining({ after }: Position): Where {
    return { and: [{ id: after === null ? { ne: null } : { gt: after } }, ...this.#request.conditions] }
  }

  async #batch(from: Position, limit: number): Promise<Position> {
    const { db, journal, step } = this.#context
    // Find the IDs outside the transaction. If it read the range itself, it would conflict with every insert.
    const found = await this.#untyped.query({ where: this.#remaining(from), fields: ['id'], limit })
    const ids = found.map(({ id }) => id as Id)
    const to = {
      ...from,
      after: ids.at(-1) ?? from.after,
      rows: from.rows + ids.length,
      isDone: ids.length < limit,
    }
    const commit = async (tx: Transaction): Promise<Position> => {
      const stored = await journal.current(this.#key, from, tx)
      if (stored.rows !== from.rows || stored.journal !== from.journal) return stored
      if (ids.length > 0) await this.#update(tx, found)
      await journal.advance(this.#key, to, tx)
      return to
    }
    return db.transaction(commit, { signal: step.signal })
  }

  /**
   * Runs one batch on a sharded table. A transaction cannot span buckets, so each bucket stores its own position. A
   * repeated step starts at the first bucket, and skips ahead to each position that it finds.
   */
  async #bucketBatch(from: Position, limit: number, shardBy: string): Promise<Position> {
    const { db, journal, step, transport } = this.#context
    const cursor = from.after === null ? null : { after: from.after, limit, shardBy }
    const options = { where: { and: this.#request.conditions }, fields: ['id'] }
    const found = unpackRows((await transport.call('scan', this.#untyped.name, options, cursor)).rows).slice(
      0,
      limit,
    )
    const last = found.at(-1)
    if (last === undefined)
      return journal.finish(this.#key, from.rows).then(() => ({ ...from, isDone: true }))
    const bucketAt = (key: Id): number => bucketOf(shardBy === 'id' ? String(key) : valueInKey(key as string))
    const after = storedKey(last, shardBy)
    const key = keyInBucket(this.#key, bucketAt(after))
    const expected = from.after !== null && bucketAt(from.after) === bucketAt(after) ? from.after : null
    const to = { after, rows: from.rows + found.length, isDone: false, journal: BUCKET_JOURNAL }
    const commit = async (tx: Transaction): Promise<Position> => {
      const stored = await journal.current(key, { ...to, after: null }, tx)
      if (stored.after !== expected) return stored
      await this.#update(tx, found)
      await journal.advance(key, to, tx)
      return to
    }
    return db.transaction(commit, { signal: step.signal })
  }

  /** Applies the function to those of `found` that still match, and chooses the size of the next batch. */
  async #update(tx: Transaction, found: readonly Row[]): Promise<void> {
    const { transport, step } = this.#context
    const { env } = transport
    const {
      handle,
      change,
      conditions,
      hasNamedPartitions,
      passedKey,
      ownRows,
      isCatchUp,
      shardBy = 'id',
    } = this.#request
    const keyOf = (row: Row): RowKey =>
      shardBy === 'id' ? (row['id'] as Id) : { id: row['id'], [shardBy]: row[shardBy] }
    const ids = found.map(keyOf)
    const listed = {
      [shardBy === 'id' ? 'id' : COMPOSITE_KEY_NAME]: { in: found.map((row) => storedKey(row, shardBy)) },
    }
    const untyped = tx.table(this.#untyped)
    const stored = await untyped.get(ids)
    const byId = new Map(stored.map((row) => [storedKey(row, shardBy), row]))
    const typed = tx.table(handle as Collection)
    const matching = await (conditions.length === 0
      ? typed.get(ids)
      : typed.query({ where: { and: [listed, ...conditions] } }))
    const originalOf = (row: Row): Row => byId.get(storedKey(row, shardBy)) ?? row
    const rows = matching.filter((row) => !ownRows.has(originalOf(row)))
    const originals = rows.map(originalOf)
    await restoreNames(step.record, transport, handle.name, rows)
    const used = new Set(this.#entry.sources)
    const startedMs = env.clock.monotonicMs()
    const changes = await mapRows(env, rows, step.signal, (row) => change(watchFields(row, used)))
    const spentMs = env.clock.monotonicMs() - startedMs
    const changed = originals.flatMap((row, at) =>
      changes[at] === null ? [] : [withChanges(row, rows[at] as Row, changes[at], this.#request)],
    )
    const changedFields = originals.map((row, at) => fieldsChangedBy(changes[at] as Row | null, row))
    refuseReferences(handle, changedFields.flat())
    // A catch-up discards some results, so it has passed only the rows that it changes.
    const passed = isCatchUp ? changed : found
    await this.#recordFields(
      [...used].slice(0, FIELDS_MAX),
      changedFields.flat(),
      keyOf(originals.find((_, at) => changedFields[at]?.length) ?? (found[0] as Row)),
      withOverwritten(this.#entry.overwritten, originals, changedFields),
    )
    const growth = Math.min(
      tx.attempt > 1 ? 0.5 : 2,
      CALLBACKS_MS / spentMs,
      BATCH_BYTES / Math.max(sizeOf(stored), sizeOf(changed)),
    )
    this.#batchRows = Math.min(BATCH_ROWS_MAX, Math.ceil(ids.length * growth))
    if (passed.length > 0)
      await step.record.store.addPassed(
        passedKey,
        encodePassed(passed, shardBy),
        isCatchUp ? 0 : passed.length,
      )
    const updated = originals.filter((_, at) => changedFields[at]?.length)
    await step.ownWrites.markBatch(handle.name, updated, [...new Set(changedFields.flat())])
    // An upsert is faster, but would move the rows to the default partition.
    if (hasNamedPartitions)
      for (const row of changed)
        await untyped.update([keyOf(row)], { ...row, id: undefined, [shardBy]: undefined })
    else await untyped.upsert(changed)
  }

  /** Adds the fields that a batch reads and changes to the entry, before the batch commits. `key` names a row that it changes. */
  async #recordFields(
    sources: readonly string[],
    changed: readonly string[],
    key: RowKey,
    overwritten: NonNullable<Entry['overwritten']>,
  ): Promise<void> {
    const { step } = this.#context
    const { name, sample, supersedes = step.rows.supersededBy(name) } = this.#entry
    const fields = [...new Set([...(sample?.fields ?? []), ...changed])].slice(0, FIELDS_MAX)
    const hasSameFields =
      fields.length === sample?.fields.length && sources.length === (this.#entry.sources?.length ?? 0)
    if (hasSameFields)
      return overwritten === this.#entry.overwritten
        ? undefined
        : step.record.save(this.#entry, { overwritten })
    if (fields.length !== sample?.fields.length) refuseSecondPass(step, this.#entry, fields)
    const lostSources = step.rows.lostSources(this.#entry, fields)
    await step.record.save(this.#entry, {
      supersedes,
      lostSources,
      sources,
      overwritten,
      sample: { key, fields },
    })
  }
}

function storedKey(row: Row, shardBy: string): Id {
  if (shardBy === 'id') return row['id'] as Id
  if (row[shardBy] === undefined)
    throw invalidArgument(`the handle of a backfill must declare the shard key '${shardBy}'`)
  return compositeKey(row['id'] as Id, row[shardBy] as Id)
}

/**
 * Validates the function's result, and merges it into the stored row. `decoded` is that row as the function received it.
 */
function withChanges(
  stored: Row,
  decoded: Row,
  result: unknown,
  { handle, renamed, shardBy = 'id' }: Request,
): Row {
  const { rules } = declaredFields(handle)
  const changes =
    rules !== null && isPlainObject(result)
      ? rules.applyToStored('Update', result, `the row with ID ${String(stored['id'])}`, decoded)
      : result
  if (
    !isPlainObject(changes) ||
    (changes['id'] ?? stored['id']) !== stored['id'] ||
    String((changes[shardBy] ?? stored[shardBy]) as Id) !== String(stored[shardBy]) ||
    Object.values(changes).some(isIncrement)
  )
    throw invalidArgument(
      `a backfill must return null or plain new values, and keep the ID${shardBy === 'id' ? '' : ' and the shard key'}, but did not for the row with ID ${String(stored['id'])}`,
    )
  const row = { ...stored }
  for (const [given, value] of Object.entries(changes)) {
    const name =
      renamed.find((names) => names.includes(given))?.find((one) => Object.hasOwn(stored, one)) ?? given
    if (value !== undefined) row[name] = keepPrecision(value, stored[name])
  }
  return row
}

/** A backfill writes whole rows through a handle without a schema, which enforces no relation. */
function refuseReferences(handle: Request['handle'], fields: readonly string[]): void {
  const changes = Object.fromEntries(fields.map((field) => [field, null]))
  if (declaredFields(handle).enforcer?.concerns(['Update', handle.name, [], [], { changes }]))
    throw invalidArgument(
      `a backfill cannot enforce the relations of '${handle.name}' that have onDelete; pass the original handle, and check for orphans afterwards`,
    )
}

/**
 * Rewords a strict handle's refusal of a write inside a transaction. It says to use `tx`, which a backfill's function
 * lacks.
 */
function explainOutsideWrite(error: unknown): unknown {
  if (!(error instanceof OutsideWriteError)) return error
  return invalidArgument(
    'the function of a backfill may run again for a row, so it cannot write; return the new values, and make other writes in a loop over scan()',
  )
}

/** Whether a smaller batch may succeed where this one has failed. */
function isTooLarge(error: unknown): boolean {
  if (hasCode(error, 'parameterInvalid')) return /result size limit|split it/.test(error.message)
  return hasCode(error, 'transactionConflict') || hasCode(error, 'memoryExhausted')
}
