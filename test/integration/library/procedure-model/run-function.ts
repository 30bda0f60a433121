/**
 * Runs a random function, which is plain data so that it can be the argument of a procedure. The default export makes this file the
 * procedure module of the node, and the test passes the same `runFunction` to `db.transaction()`.
 */
import { isPlainObject } from '../../../../src/api/arguments.ts'
import { isIncrement } from '../../../../src/api/increment.ts'
import * as operators from '../../../../src/api/operators.ts'
import { increment, type Job, procedure, type Row, type Transaction } from '../../../../src/connect.ts'
import { GeneratedIds } from '../../../compatibility/upgrade/generated-ids.ts'
import { generator, procedureNameOf, SCOPES } from './model-tables.ts'

export const QUEUES = { added: 'added', leased: 'leased' } as const

/** A call on `tx.table(table)`, or on `tx` itself if `table` is null. `args` is a result of `toData`. */
export type Call = {
  readonly number: number
  readonly table: string | null
  readonly method: string
  readonly args: readonly unknown[]
}

export type RandomFunction = {
  readonly number: number
  readonly calls: readonly Call[]
  /** `awaits` lets the first error end the function. The others catch each error; `concurrent` starts all calls at once. */
  readonly style: 'awaits' | 'catches' | 'concurrent'
  /** What it throws after its calls, if anything. */
  readonly throws: keyof typeof THROWN | null
}

export type Argument = RandomFunction & {
  /** The `entries` of the IDs that earlier functions have generated. */
  readonly ids: GeneratedIds['entries']
  /** A leased job, which the function completes. */
  readonly job?: Job<unknown>
}

export type Failure = { readonly failure: Row }

/** The one table with generated IDs. */
export const AUTO_TABLE = 'generated'

export const THROWN = {
  error: () => new Error('thrown on purpose'),
  named: () => Object.assign(new Error('é😀'), { name: 'Refusal', code: 'refused' }),
  numbered: () => Object.assign(new Error(''), { code: 409 }),
}

export function failureOf(error: unknown): Failure {
  const { name, message, code, fields } = error as Row
  // If a statement has several other tenants, the message may name any two of the tenants.
  const text = code === 'crossShard' ? String(message).replace(/, not both .*/s, '') : message
  return { failure: { name, message: text, code, fields } }
}

export const isFailure = (result: unknown): result is Failure => isPlainObject(result) && 'failure' in result

export const isViolation = ({ failure }: Failure): boolean => String(failure['code']).endsWith('Violation')
export const isWrite = ({ method }: Call): boolean => /^(insert|upsert|update|delete)/.test(method)

function mapMembers(value: unknown, map: (member: unknown) => unknown): unknown {
  if (Array.isArray(value)) return value.map(map)
  if (!isPlainObject(value)) return value
  return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, map(member)]))
}

/** Replaces the operators and increments in a value, which cannot be sent, with plain objects. */
export function toData(value: unknown): unknown {
  if (isIncrement(value)) return { $increment: value.by }
  const members = mapMembers(value, toData)
  return operators.isOperator(value) ? { $class: value.constructor.name, members } : members
}

export function fromData(data: unknown): unknown {
  if (isPlainObject(data) && '$increment' in data) return increment(data['$increment'] as number)
  if (!isPlainObject(data) || !('$class' in data)) return mapMembers(data, fromData)
  const { prototype } = Reflect.get(operators, data['$class'] as 'Operator')
  return Object.assign(Object.create(prototype), fromData(data['members']))
}

/** Returns the result of each call. `handleOf` gives the argument of `tx.table()`. */
export async function runFunction(
  tx: Transaction,
  { number, calls, style, throws, ids: known, job }: Argument,
  handleOf: (name: string) => unknown = (name) => name,
): Promise<unknown[]> {
  generator.next = 10_000 * number
  const ids = new GeneratedIds(known)
  const run = async ({ table, method, args, ...call }: Call): Promise<unknown> => {
    const target = table === null ? tx : tx.table(handleOf(table) as string)
    const given = fromData(table === AUTO_TABLE ? ids.resolve(args) : args) as unknown[]
    const result: unknown = await Reflect.apply(Reflect.get(target, method), target, given)
    if (table === AUTO_TABLE && method === 'insert') ids.record(call.number, result)
    return result
  }
  const results: unknown[] = []
  if (style === 'concurrent')
    results.push(...(await Promise.all(calls.map((call) => run(call).catch(failureOf)))))
  else
    for (const call of calls)
      results.push(await (style === 'awaits' ? run(call) : run(call).catch(failureOf)))
  if (job !== undefined) tx.complete(job)
  if (throws !== null) throw THROWN[throws]()
  return results
}

// oxlint-disable-next-line import/no-default-export -- a module can give computed names to its procedures only in this way
export default Object.fromEntries(
  SCOPES.map((scope) => [
    procedureNameOf(scope),
    procedure(
      { tables: scope.tables, relations: scope.relations, queues: Object.values(QUEUES) } as never,
      (tx, argument: Argument) => runFunction(tx as unknown as Transaction, argument),
    ),
  ]),
)
