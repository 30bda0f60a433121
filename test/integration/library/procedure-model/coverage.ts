/** Two nodes that refused everything would also agree. This file therefore names what a frame has exercised, and what a run must. */
import { isDeepStrictEqual } from 'node:util'
import { isPlainObject } from '../../../../src/api/arguments.ts'
import type { Row } from '../../../../src/index.ts'
import { bindCalls } from '../../../../src/library/tables/table-calls.ts'
import { fieldsOf } from '../../../compatibility/upgrade/statement-tables.ts'
import type { Drawn } from './draw-functions.ts'
import type { Outcome } from './model-node.ts'
import { linksOf, procedureNameOf, RULED, SCOPES, VALUE_TABLES } from './model-tables.ts'
import { AUTO_TABLE, type Call, isFailure, isViolation, isWrite } from './run-function.ts'

/** The rows of each table that the frame could change. */
export type Contents = ReadonlyMap<string, readonly Row[]>

const { name: _name, ...TABLE_METHODS } = bindCalls({} as never, undefined as never, undefined as never)
const typeOf = (declared: string): string => `type ${declared.replace('?', '')}`

export const REQUIRED: readonly string[] = [
  ...Object.keys(TABLE_METHODS),
  ...SCOPES.map(procedureNameOf),
  ...VALUE_TABLES.map(({ name }) => `table ${name}`),
  ...new Set(VALUE_TABLES.flatMap((table) => Object.values(fieldsOf(table)).map(typeOf))),
  ...['awaits', 'catches', 'concurrent'].map((style) => `style ${style}`),
  ...['uniqueViolation', 'parameterInvalid', 'notFound', 'crossShard'].map((code) => `caught ${code}`),
  ...['uniqueViolation', 'foreignKeyViolation', 'parameterInvalid', 'notFound'].map(
    (code) => `failed ${code}`,
  ),
  'own error',
  'write after a caught error',
  'write after a call that threw',
  'write after a call that violated a constraint',
  'related rows',
  'cascade',
  'setNull',
  'generated ID',
  'generated default',
  'generated on update',
  'constant default',
  'value changed by a validator',
  'value refused by a validator',
  'expired row',
  'enqueue',
  'enqueueBatch',
  'completed job',
  'job left to its handler',
  'retried job',
]

const hasRows = (result: unknown): boolean =>
  !isFailure(result) && (Array.isArray(result) ? result.length > 0 : Boolean(result))

export function* coverageOf(functions: readonly Drawn[], outcomes: readonly Outcome[]): Generator<string> {
  const earlier = new Set<string>()
  for (const [position, { scope, calls, style, throws }] of functions.entries()) {
    const outcome = outcomes[position] as Outcome
    if (isFailure(outcome)) {
      const { name, code } = outcome.failure
      const isOwn = throws !== null && name !== 'HoldfastError'
      yield isOwn ? 'own error' : `failed ${String(code)}`
      if (isOwn && calls.some(isWrite)) earlier.add('write after a call that threw')
      if (isViolation(outcome)) earlier.add('write after a call that violated a constraint')
      continue
    }
    for (const [at, call] of calls.entries()) {
      yield* coverageOfCall(call, outcome[at], scope.family === 'typed')
      if (!hasRows(outcome[at])) continue
      yield* [procedureNameOf(scope), `style ${style}`]
      if (isWrite(call)) yield* earlier
      if (isWrite(call) && outcome.slice(0, at).some(isFailure)) yield 'write after a caught error'
    }
  }
}

function* coverageOfCall(
  { table, method, args }: Call,
  result: unknown,
  isTyped: boolean,
): Generator<string> {
  if (isFailure(result)) {
    yield `caught ${String(result.failure['code'])}`
    if (table === RULED.name && /is invalid: expected/.test(String(result.failure['message'])))
      yield 'value refused by a validator'
    return
  }
  if (table === null) return yield method
  if (!hasRows(result)) return
  yield* [method, `table ${table}`]
  if (table === AUTO_TABLE && method === 'insert') yield 'generated ID'
  const declared = VALUE_TABLES.find(({ name }) => name === table)
  for (const row of [result].flat().filter(isPlainObject))
    for (const [field, value] of Object.entries(row)) {
      const type = declared && isTyped && value !== null ? fieldsOf(declared)[field] : undefined
      if (type !== undefined) yield typeOf(type)
      if (/(Parent|Children|Linked)$/.test(field) && hasRows(value)) yield 'related rows'
    }
  // An `insert` without options, like an `upsert`, writes each of its rows.
  const writesAll = method === 'upsert' || (method === 'insert' && !('onConflict' in (args[1] as Row)))
  const given = writesAll ? (args[0] as Row[]) : []
  if (given.some(({ expires }) => expires instanceof Date && expires.getTime() < Date.now()))
    yield 'expired row'
}

/** The effects that no statement has named. */
export function* coverageOfRows(
  functions: readonly Drawn[],
  before: Contents,
  after: Contents,
): Generator<string> {
  const writes = functions.flatMap(({ calls }) => calls.filter(isWrite))
  for (const { child, from } of [false, true].flatMap(linksOf)) {
    const own = Map.groupBy(
      writes.filter(({ table }) => table === child),
      ({ method }) => method.startsWith('delete'),
    )
    for (const row of after.has(child) ? (before.get(child) ?? []) : []) {
      const kept = after.get(child)?.find(({ id, tenant }) => id === row['id'] && tenant === row['tenant'])
      if (kept === undefined && !own.has(true)) yield 'cascade'
      if (kept?.[from] === null && row[from] !== null && !own.has(false)) yield 'setNull'
    }
  }
  const isGenerated = (value: unknown): boolean =>
    functions.some(({ number }) => Math.floor((value as number) / 10_000) === number)
  for (const row of after.get(RULED.name) ?? []) {
    if (before.get(RULED.name)?.some((other) => isDeepStrictEqual(other, row))) continue
    if (isGenerated(row['stamp'])) yield 'generated default'
    else if (isGenerated(row['edited'])) yield 'generated on update'
    if (row['s'] === 'none') yield 'constant default'
    if (String(row['s']).endsWith('.')) yield 'value changed by a validator'
  }
}
