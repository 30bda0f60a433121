/**
 * Checks transactions for strict serializability. Each one that writes also adds its number to a queue, without reading it. The
 * queue therefore holds the commit order, also of those with an unknown outcome, and adds no conflict that could hide an anomaly.
 * The oracle replays the queue on a plain model, in which every statement must return what the application saw.
 */
import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'

/** `email` is unique. */
export type Member = {
  readonly id: number
  readonly serial: number
  readonly team: number
  readonly email: string | null
}
/** The three forms have different guards: a key, an equality, and any other filter. */
export type Predicate =
  { readonly id: number } | { readonly team: number } | { readonly team: { readonly gte: number } }

export type RowStatement = { readonly table: number } & (
  | { readonly kind: 'query' | 'count' | 'aggregate' | 'delete'; readonly where: Predicate }
  /** Also increments `serial` by `SERIAL_STEP`. */
  | {
      readonly kind: 'update'
      readonly where: Predicate
      readonly changes: Partial<Pick<Member, 'team' | 'email'>>
    }
  | { readonly kind: 'insert'; readonly row: Member; readonly onConflict: 'error' | 'ignore' | 'replace' }
)
export type Statement = RowStatement | { readonly kind: 'getKey' | 'incrementKey'; readonly key: number }

export type Contents = { readonly tables: (readonly Member[])[]; readonly keys: number[] }

export type Transaction = {
  readonly statements: readonly Statement[]
  readonly startedAt: number
  readonly endedAt: number
  /** `observed`: it wrote nothing, or its callback threw at the end. Its reads must still be consistent. */
  readonly outcome: 'committed' | 'observed' | 'uniqueViolation' | 'refused' | 'unknown'
  /** The results of its last attempt. Null if it reports none. */
  readonly results: readonly unknown[] | null
}

/** Above every inserted serial, so that no two versions of any rows share one. */
export const SERIAL_STEP = 1_000_000
const VIOLATION = Symbol('uniqueViolation')

/** `order` has the positions in `transactions` of those that committed. */
export function checkTransactions(
  transactions: readonly Transaction[],
  order: readonly number[],
  stored: Contents,
): void {
  assert.equal(new Set(order).size, order.length, 'a transaction committed twice')
  const committed = order.map((number) => transactions[number] as Transaction)
  const states: Contents[] = [{ tables: stored.tables.map(() => []), keys: stored.keys.map(() => 0) }]
  let latestStart = 0
  for (const transaction of committed) {
    const { outcome, startedAt, endedAt } = transaction
    assert(
      outcome === 'committed' || outcome === 'unknown',
      `a transaction committed after it ended as ${outcome}`,
    )
    assert(
      outcome === 'unknown' || endedAt > latestStart,
      'a transaction committed after one that started later than it ended',
    )
    latestStart = Math.max(latestStart, startedAt)
    states.push(checkCommit(states.at(-1) as Contents, transaction))
  }
  for (const transaction of transactions) {
    const { outcome, startedAt, endedAt, statements, results } = transaction
    assert(outcome !== 'committed' || committed.includes(transaction), 'an acknowledged transaction was lost')
    if (outcome !== 'observed' && outcome !== 'uniqueViolation') continue
    const first = committed.findLastIndex((one) => one.outcome === 'committed' && one.endedAt < startedAt) + 1
    const later = committed.findIndex((one) => one.startedAt > endedAt)
    const replays = states
      .slice(first, later < 0 ? undefined : later + 1)
      .map((state) => replay(state, statements))
    assert(
      replays.some((one) =>
        outcome === 'observed' ? isDeepStrictEqual(one.results, results) : one.isViolation,
      ),
      `${outcome === 'observed' ? 'read skew' : 'false uniqueViolation'}: no state during a transaction explains it\n${JSON.stringify({ transaction, replays })}`,
    )
  }
  assert(
    isDeepStrictEqual(stored, states.at(-1)),
    `lost update: the stored data differs from the replay\n${JSON.stringify([stored, states.at(-1)])}`,
  )
}

function checkCommit(before: Contents, transaction: Transaction): Contents {
  const { statements } = transaction
  const { state, results, isViolation } = replay(before, statements)
  const fail = (what: string): never =>
    assert.fail(`${what}\n${JSON.stringify({ before, transaction, expected: results })}`)
  if (isViolation) fail('duplicate: a transaction committed a key or a unique value that was taken')
  const stale = statements.find(
    (_, at) => transaction.results !== null && !isDeepStrictEqual(results[at], transaction.results[at]),
  )
  if (stale !== undefined)
    fail(`${anomalyOf(stale)}: a transaction committed although the result of its ${stale.kind} had changed`)
  return state
}

function anomalyOf(stale: Statement): string {
  if ('where' in stale && 'team' in stale.where) return 'phantom'
  return isRead(stale) ? 'write skew or lost update' : 'lost update'
}

export function isRead({ kind }: Statement): boolean {
  return kind === 'query' || kind === 'count' || kind === 'aggregate' || kind === 'getKey'
}

function replay(
  before: Contents,
  statements: readonly Statement[],
): { state: Contents; results: unknown[]; isViolation: boolean } {
  const state = { tables: [...before.tables], keys: [...before.keys] }
  const results = statements.map((statement) => execute(state, statement))
  const hasDuplicate = state.tables.some((rows) =>
    rows.some((row) => rows.some((other) => other !== row && collide(row, other))),
  )
  return { state, results, isViolation: hasDuplicate || results.includes(VIOLATION) }
}

function execute({ tables, keys }: Contents, statement: Statement): unknown {
  if ('key' in statement) {
    if (statement.kind === 'incrementKey') keys[statement.key] = (keys[statement.key] as number) + 1
    return keys[statement.key]
  }
  const rows = tables[statement.table] as readonly Member[]
  if (statement.kind === 'insert') {
    const { row, onConflict } = statement
    if (onConflict !== 'replace' && rows.some((other) => collide(row, other)))
      return onConflict === 'error' ? VIOLATION : []
    tables[statement.table] = [...rows.filter(({ id }) => id !== row.id), row].sort(
      (left, right) => left.id - right.id,
    )
    return [row.id]
  }
  const found = rows.filter((row) => matches(row, statement.where))
  if (statement.kind === 'delete') tables[statement.table] = rows.filter((row) => !found.includes(row))
  if (statement.kind === 'update')
    tables[statement.table] = rows.map((row) =>
      found.includes(row) ? { ...row, ...statement.changes, serial: row.serial + SERIAL_STEP } : row,
    )
  if (statement.kind === 'aggregate') return found.reduce((sum, { serial }) => sum + serial, 0)
  return statement.kind === 'query' ? found : found.length
}

function collide(row: Member, other: Member): boolean {
  return row.id === other.id || (row.email !== null && row.email === other.email)
}

function matches({ id, team }: Member, where: Predicate): boolean {
  if ('id' in where) return id === where.id
  return typeof where.team === 'number' ? team === where.team : team >= where.team.gte
}
