/**
 * The backfill of a migration step. Each batch is a transaction that also advances the backfill's position in the journal, so
 * it overwrites no concurrent write, and neither a repeated step nor a second process updates a row again.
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
import { entryOf } from './function-calls.ts'
import { type Journal, keyInBucket, type MigratedDatabase, type Position } from './journal.ts'
import { historyOf } from './recorded-calls.ts'
import { currentStep, keepPrecision, mapRows, outsideStep, type RunningStep } from './running-step.ts'
import { DESTRUCTIVE, digestOf, type Entry, isInDoubt } from './step-record.ts'

type Context = {
  readonly transport: HandleTransport
  readonly db: MigratedDatabase
  readonly journal: Journal
  readonly step: RunningStep
}
type Request = {
  readonly handle: { readonly name: string }
  readonly change: (row: Row) => unknown
  readonly conditions: readonly Where[]
  /** All names of each renamed field. */
  readonly renamed: readonly (readonly string[])[]
  readonly hasNamedPartitions: boolean
  readonly shardBy?: string | undefined
}

const FIRST_BATCH_ROWS = 16
/** These bound how long a batch occupies the node, and how long it may reserve its rows after a conflict. */
const BATCH_ROWS_MAX = 512
const BATCH_BYTES = 256 * 1024
const CALLBACKS_MS = 50

export function createBackfill(context: Context): MigrationStep['backfill'] {
  return (collection, change, options = {}) => {
    const step = currentStep() ?? context.step
    if (step.calls.hasEnded)
      context.transport.policy.warnOnce(
        `the step '${step.name}' started a backfill after it had ended; await every call of a step`,
      )
    return step.calls.require(
      outsideStep(() => backfill({ ...context, step }, collection, change as Request['change'], options)),
    )
  }
}

async function backfill(
  context: Context,
  collection: unknown,
  change: Request['change'],
  options: object,
): Promise<void> {
  const { db, journal, step, transport } = context
  const { record } = step
  checkOptions('backfill()', options, ['where'])
  const handle =
    typeof collection === 'string' ? db.collections.get(collection) : (collection as Request['handle'] | null)
  if (typeof handle?.name !== 'string' || typeof change !== 'function')
    throw invalidArgument('backfill() takes a collection and a function')
  const { name } = handle
  const conditions = 'where' in options ? [options.where as Where] : []
  const filter = toWideJson(conditions)
  // A finished backfill continues with the rows that were added since, but only with its filter and the fields that it has read.
  const isSuperseded = (entry: Entry): boolean =>
    !entry.digest.endsWith(digestOf(filter)) ||
    record
      .appliedAfter(entry)
      .some(
        (later) =>
          later.name === name &&
          record.unclaimed.has(later) &&
          (DESTRUCTIVE.includes(later.call) || later.token !== undefined),
      )
  const entry = await entryOf(step, {
    call: 'backfill',
    name,
    code: String(change),
    options: filter,
    differsFrom: (earlier, isSameCode) => setsOtherFields(db, handle, change, earlier, isSameCode),
  })
  if (entry.isDone && record.isDisplaced(entry)) return
  const history = await historyOf(transport, name)
  // The position does not cover a collection that has been created again.
  const key = `backfill ${name} ${entry.number} ${step.scope} ${history?.createdMs ?? 0}`
  const position = await journal.position(key)
  // Release 0.7 wrote no entries, so the calls that followed its backfill are unknown.
  const isSealed = position.isDone && (entry.isSealed === true || entry.target === null)
  await record.save(entry, { target: history?.createdMs ?? 0, isSealed })
  const request = { handle, change, conditions, renamed: [], hasNamedPartitions: false, ...history }
  if (!isSealed && !(position.isDone && isSuperseded(entry)))
    await new Backfill(context, request, key, entry).run({ ...position, isDone: false })
  await record.save(entry, { isDone: true })
  // A backfill that selects the rows without its value cannot mistake a row in the new format for an old one.
  if (!entry.sample?.fields.some((field) => (conditions[0] as Row | undefined)?.[field] === null))
    step.rows.unsealed.add(entry)
}

/** Calls the function for the entry's sample row. Equal code is suspect only if it does not name its fields, as in a loop over them. */
async function setsOtherFields(
  db: MigratedDatabase,
  handle: Request['handle'],
  change: Request['change'],
  { sample }: Entry,
  isSameCode: boolean,
): Promise<boolean | null> {
  if (!sample?.fields.length || (isSameCode && sample.fields.some((field) => String(change).includes(field))))
    return null
  const table = 'get' in handle ? (handle as Collection) : db.collections.get(handle.name)
  // The row has been converted since, so an error is no evidence.
  const [outcome] = await Promise.allSettled([table.get([sample.key]).then(([row]) => row && change(row))])
  const fields = outcome.status === 'fulfilled' ? Object.keys(outcome.value ?? {}) : []
  return fields.length === 0 ? null : !fields.some((field) => sample.fields.includes(field))
}

class Backfill {
  readonly #context: Context
  readonly #request: Request
  readonly #key: string
  readonly #entry: Entry
  /** Its rows are as they are stored, so a write of one keeps the fields that the application's handle lacks. */
  readonly #untyped: Collection
  #batchRows = FIRST_BATCH_ROWS

  constructor(context: Context, request: Request, key: string, entry: Entry) {
    this.#entry = entry
    this.#context = context
    this.#request = request
    this.#key = key
    this.#untyped = context.db.collections.get(request.handle.name)
  }

  async run(from: Position): Promise<void> {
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
          // A backfill that has changed no row does not restrict the edits of its step.
          if (!hadProgress && position.rows === 0 && !isInDoubt(error))
            await Promise.allSettled([
              step.record.save(this.#entry, { sample: undefined, supersedes: undefined }),
            ])
          throw explainOutsideWrite(error)
        }
      }
      step.report({ collection: name, rows: position.rows, total: Math.max(total, position.rows) })
    }
  }

  #remaining({ after }: Position): Where {
    return { and: [{ id: after === null ? { ne: null } : { gt: after } }, ...this.#request.conditions] }
  }

  async #batch(from: Position, limit: number): Promise<Position> {
    const { db, journal, step } = this.#context
    // A range that the transaction read itself would conflict with every insert.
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

  /** Each bucket has its own position. A repeated step starts at the first bucket, and skips ahead to each position that it finds. */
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

  /** Also chooses the size of the next batch. */
  async #update(tx: Transaction, found: readonly Row[]): Promise<void> {
    const {
      transport: { env },
      step,
    } = this.#context
    const { handle, change, conditions, hasNamedPartitions, shardBy = 'id' } = this.#request
    const keyOf = (row: Row): RowKey =>
      shardBy === 'id' ? (row['id'] as Id) : { id: row['id'], [shardBy]: row[shardBy] }
    const ids = found.map(keyOf)
    const listed = {
      [shardBy === 'id' ? 'id' : COMPOSITE_KEY_NAME]: { in: found.map((row) => storedKey(row, shardBy)) },
    }
    const untyped = tx.collection(this.#untyped)
    const stored = await untyped.get(ids)
    const byId = new Map(stored.map((row) => [storedKey(row, shardBy), row]))
    const typed = tx.collection(handle as Collection)
    const rows = await (conditions.length === 0
      ? typed.get(ids)
      : typed.query({ where: { and: [listed, ...conditions] } }))
    const originals = rows.map((row) => byId.get(storedKey(row, shardBy)) ?? row)
    const startedMs = env.clock.monotonicMs()
    const changes = await mapRows(env, rows, step.signal, (row) => change({ ...row }))
    const spentMs = env.clock.monotonicMs() - startedMs
    const changed = originals.flatMap((row, at) =>
      changes[at] === null ? [] : [withChanges(row, rows[at] as Row, changes[at], this.#request)],
    )
    const at = Math.max(
      0,
      changes.findIndex((one) => one !== null),
    )
    const { sample, supersedes = step.rows.supersededBy('backfill', handle.name) } = this.#entry
    if (sample === undefined || (sample.fields.length === 0 && changed.length > 0))
      await step.record.save(this.#entry, {
        supersedes,
        sample: { key: keyOf(originals[at] ?? (found[0] as Row)), fields: Object.keys(changes[at] ?? {}) },
      })
    const growth = Math.min(
      tx.attempt > 1 ? 0.5 : 2,
      CALLBACKS_MS / spentMs,
      BATCH_BYTES / Math.max(sizeOf(stored), sizeOf(changed)),
    )
    this.#batchRows = Math.min(BATCH_ROWS_MAX, Math.ceil(ids.length * growth))
    // An upsert is faster, but would move the rows to the default partition.
    if (hasNamedPartitions)
      for (const row of changed)
        await untyped.update([keyOf(row)], { ...row, id: undefined, [shardBy]: undefined })
    else await untyped.upsert(changed)
  }
}

function storedKey(row: Row, shardBy: string): Id {
  if (shardBy === 'id') return row['id'] as Id
  if (row[shardBy] === undefined)
    throw invalidArgument(`the handle of a backfill must declare the shard key '${shardBy}'`)
  return compositeKey(row['id'] as Id, row[shardBy] as Id)
}

/** `decoded` is the stored row as the function received it. */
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

/** A strict handle tells a transaction's callback to use `tx`, which the function of a backfill does not receive. */
function explainOutsideWrite(error: unknown): unknown {
  if (!(error instanceof OutsideWriteError)) return error
  return invalidArgument(
    'the function of a backfill may run again for a row, so it cannot write; return the new values, and make other writes in a loop over scan()',
  )
}

function isTooLarge(error: unknown): boolean {
  if (hasCode(error, 'parameterInvalid')) return /result size limit|split it/.test(error.message)
  return hasCode(error, 'transactionConflict') || hasCode(error, 'memoryExhausted')
}
