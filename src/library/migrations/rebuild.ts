/**
 * `collections.rebuild()`: copies a frozen collection through the application's transform, and switches to the copy
 * (docs/internals/design/rebuilds.md).
 *
 * Failure model: any error aborts the rebuild, which makes the original writable again. If this process dies, its lease expires.
 */

import { createHash } from 'node:crypto'
import type { Collection, Collections, Id, Row } from '../../api/api.ts'
import { checkOptions, invalidArgument, isPlainObject } from '../../api/arguments.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { RebuildOptions, RowProgress } from '../../api/migration-types.ts'
import type { CreateOptions } from '../../api/operations/collection-schema.ts'
import type { RebuildPlan } from '../../api/operations/rebuild-operations.ts'
import type { Page } from '../../api/operations/row-pages.ts'
import { sizeOf } from '../../api/operations/value-size.ts'
import { type ResultRows, unpackRows } from '../../api/packed-rows.ts'
import { toWideJson } from '../../base/wide-json.ts'
import { delay } from '../../client/client-env.ts'
import { showValue } from '../../collections/values/bad-value.ts'
import { signalOf } from '../abortable.ts'
import type { HandleTransport } from '../handle-policy.ts'
import { hasCode } from '../queues/queue-calls.ts'
import { keepPrecision, mapRows, POLL_MS, runningStep, whileRenewing } from './running-step.ts'

type Transform = (row: Row) => unknown
type Copy = {
  readonly transport: HandleTransport
  readonly plan: RebuildPlan
  readonly target: Collection
  readonly options: CreateOptions
  readonly transform: Transform | undefined
  readonly signal: AbortSignal
  readonly report: (rows: number) => void
}

const TOKEN_CHARS = 16
/** Bounds the time for which a batch occupies the event loops of the application and the node. */
const BATCH_ROWS_MAX = 2_048
const BATCH_BYTES = 2 * 1024 * 1024

export function createRebuild(
  transport: HandleTransport,
  get: (name: string, options: CreateOptions) => Collection,
): Collections['rebuild'] {
  const rebuild = async (
    name: string,
    options: CreateOptions,
    transform?: Transform,
    settings: RebuildOptions = {},
  ): Promise<Collection> => {
    checkOptions('rebuild()', settings, ['key', 'onProgress', 'signal'])
    const { onProgress } = settings
    if (![transform, onProgress].every((given) => given === undefined || typeof given === 'function'))
      throw invalidArgument('the transform and onProgress of rebuild() must be functions')
    const step = runningStep.getStore()
    const named = settings.key ?? step?.nextKey('rebuild', name)
    if (named !== undefined && typeof named !== 'string') throw invalidArgument('key must be a string')
    const key = digestOf(named ?? toWideJson([options, String(transform)]))
    const signal = AbortSignal.any([signalOf(settings), step?.signal].filter((one) => one !== undefined))
    const [handle, token] = [get(name, options), transport.env.uniqueId().slice(0, TOKEN_CHARS)]
    const plan = await afterOtherRebuilds(transport, signal, () =>
      transport.call('rebuild.begin', name, token, options, key, named !== undefined),
    )
    if (plan === null) {
      if (named === undefined)
        transport.policy.warnOnce(
          `the rebuild of '${name}' was skipped, because it repeats the latest one; pass a new key to run it again`,
        )
      return handle
    }
    const { source, staging } = plan
    await underLease(transport, plan, token, async () => {
      const { indexes = [], unique = [] } = options
      await transport.call('create', staging, {
        ...options,
        indexes: [...plan.indexes, ...indexes],
        unique: [...plan.unique, ...unique],
      })
      // This read waits for the source's view while writes still continue.
      const total = await transport.call('count', source, {})
      const report = (rows: number): void => {
        const progress: RowProgress = { collection: source, rows, total: Math.max(rows, total) }
        onProgress?.(progress)
        step?.report(progress)
      }
      const sequence = await transport.call('rebuild.freeze', source, token)
      const copied = await copyRows({
        transport,
        plan,
        options,
        target: get(staging, options),
        transform,
        signal,
        report,
      })
      const stored = await transport.call('count', staging, {})
      if (stored !== copied && !plan.hasExpiry)
        throw new HoldfastError({
          code: 'rebuildAborted',
          message: `the copy of '${source}' has ${stored} of ${copied} rows`,
        })
      signal.throwIfAborted()
      await transport.call('rebuild.switch', source, token, key, sequence)
    })
    return handle
  }
  return rebuild as Collections['rebuild']
}

function digestOf(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, TOKEN_CHARS)
}

/** Repeats `call` until no rebuild is in its way. One whose caller has died ends with its lease. */
export async function afterOtherRebuilds<Result>(
  { env }: HandleTransport,
  signal: AbortSignal,
  call: () => Promise<Result>,
  timeoutMs: number = Number.POSITIVE_INFINITY,
): Promise<Result> {
  for (const untilMs = env.clock.monotonicMs() + timeoutMs; ; await delay(env, POLL_MS, signal)) {
    signal.throwIfAborted()
    try {
      return await call()
    } catch (error) {
      if (!hasCode(error, 'collectionRebuilding') || env.clock.monotonicMs() > untilMs) throw error
    }
  }
}

async function underLease(
  transport: HandleTransport,
  { source, staging }: RebuildPlan,
  token: string,
  work: () => Promise<void>,
): Promise<void> {
  try {
    await whileRenewing(transport.env, () => transport.call('rebuild.renew', source, token), work)
  } catch (error) {
    // If the abort fails too, the lease expires.
    const [aborted] = await Promise.allSettled([transport.call('rebuild.abort', source, token)])
    if (aborted.status === 'fulfilled' && !aborted.value) return
    if (!(error instanceof HoldfastError)) throw error
    const { code, message, hint, fields } = error
    const isStagingGone =
      code === 'collectionNotFound'
        ? message.includes(staging) || message.includes('dropped')
        : message.includes(`'${staging}' is not a valid`)
    const isLost = isStagingGone || (code === 'outcomeUnknown' && aborted.status === 'fulfilled')
    throw new HoldfastError(
      isLost
        ? {
            code: 'rebuildAborted',
            message: `the rebuild of '${source}' lost its lease or its connection`,
            hint: 'The collection is unchanged. Repeat the call.',
          }
        : { code, message: message.replaceAll(staging, source), hint, fields },
      { cause: error },
    )
  }
}

/** Reads and transforms one batch while the node writes the previous one. Returns the number of rows. */
async function copyRows(copy: Copy): Promise<number> {
  const { transport, plan, signal, report } = copy
  const read = async (cursor: Page['next']): Promise<Page> => {
    const page: Page<ResultRows> = await transport.call('scan', plan.source, {}, cursor, true)
    const rows = await transformRows(copy, unpackRows(page.rows))
    // The transform may enlarge the rows, so their new size bounds the next batch too.
    const fitting = Math.min(BATCH_ROWS_MAX, Math.ceil((BATCH_BYTES * rows.length) / sizeOf(rows)))
    return { rows, next: page.next && { ...page.next, limit: Math.min(page.next.limit, fitting) } }
  }
  let copied = 0
  for (let page: Page | null = await read(null); page !== null; ) {
    signal.throwIfAborted()
    const [written, next]: [PromiseSettledResult<void>, PromiseSettledResult<Page | null>] =
      await Promise.allSettled([
        writeRows(copy, page.rows),
        page.next === null ? Promise.resolve(null) : read(page.next),
      ])
    if (written.status === 'rejected') throw written.reason
    if (next.status === 'rejected') throw next.reason
    copied += page.rows.length
    report(copied)
    page = next.value
  }
  return copied
}

async function transformRows(
  { transport, plan, options, transform, signal }: Copy,
  rows: Row[],
): Promise<Row[]> {
  if (transform === undefined) return rows
  const results = await mapRows(transport.env, rows, signal, (stored) => {
    const row = { ...stored }
    for (const name of plan.dateFields) if (row[name] !== null) row[name] = new Date(row[name] as string)
    return transform(row)
  })
  const { schema = {}, dimension, analyzer } = options
  const declared = [
    ...Object.keys(schema as object),
    ...(dimension ? ['vector'] : []),
    ...(analyzer ? ['text'] : []),
  ]
  return rows.map((stored, at) => {
    const [result, id] = [results[at], stored['id'] as string]
    const row: Row | null = isPlainObject(result) ? { id, ...result } : null
    // An ID may change between a number and its digits, which keeps the IDs distinct.
    if (row === null || (row['id'] !== id && String(row['id']) !== String(id)))
      throw invalidArgument(
        `the transform must return an object and keep the ID, but did not for the row with ${describeRow(plan, stored)}`,
      )
    for (const name of declared)
      if (row[name] === undefined && Object.hasOwn(stored, name)) row[name] = stored[name]
    for (const name of plan.dateFields) if (name in row) row[name] = keepPrecision(row[name], stored[name])
    return row
  })
}

/** Rows with one ID differ only in their shard key, so they collide if the rebuild removes or changes it. */
async function refuseCollisions(
  { plan, options: { shardBy = 'id' }, transform, target }: Copy,
  rows: readonly Row[],
): Promise<void> {
  if ((plan.shardBy ?? 'id') === 'id' || (plan.shardBy === shardBy && transform === undefined)) return
  const keys = rows.map(({ id, [shardBy]: value }) =>
    shardBy === 'id' ? (id as Id) : { id, [shardBy]: value },
  )
  const distinct = new Set(rows.map((row) => JSON.stringify([String(row['id']), String(row[shardBy])])))
  if (distinct.size < rows.length || (await target.get(keys, { fields: [] })).length > 0)
    throw invalidArgument(`rows with different values of '${plan.shardBy}' would get the same key`)
}

/** Tenants may share an ID, so the ID alone does not name a row of a sharded table. */
function describeRow({ shardBy = 'id' }: RebuildPlan, row: Row = {}): string {
  const id = `ID ${String(row['id'])}`
  return shardBy === 'id' || row[shardBy] === undefined
    ? id
    : `${id} of ${shardBy} ${showValue(row[shardBy])}`
}

/** Bisects a refused batch, to name the invalid row or to fit the node's memory. */
async function writeRows(copy: Copy, rows: readonly Row[]): Promise<void> {
  try {
    await refuseCollisions(copy, rows)
    await copy.target.upsert(rows)
  } catch (error) {
    if (
      !(error instanceof HoldfastError && (error.isTooLarge || /^(parameter|field|schema)/.test(error.code)))
    )
      throw error
    if (rows.length > 1) {
      await writeRows(copy, rows.slice(0, rows.length >> 1))
      return writeRows(copy, rows.slice(rows.length >> 1))
    }
    const message = `cannot rebuild '${copy.plan.source}' at ${describeRow(copy.plan, rows[0])}: ${error.message.replace(/\brow 0\b/, 'the row')}`
    const hint = 'The collection is unchanged. Correct the row, or convert it in the transform.'
    throw new HoldfastError({ code: error.code, message, hint })
  }
}
