/**
 * Turns the joins that a handle has sent into the steps of a plan: it resolves their fields, lowers their conditions, and chooses
 * their shards. It uses no part of the node, so it also runs beside the views.
 *
 * It also keeps each join within its tenant. Two tenants can use the same ID, so a reference to a sharded table needs the shard
 * key. `relate()` checks that for a handle that declares `shardBy`, but a handle may omit it, and a rebuild may shard a table under a
 * running application. The stored shard keys therefore decide.
 *
 * Failure model: the joins may come from any client, so a malformed one throws `parameterInvalid`.
 */

import { isPlainObject, isString } from '../../../base/json/json-shape.ts'
import { withSeed } from '../../../server/tables/reads/query-rows.ts'
import { requireLoaded } from '../../../server/tables/reads/read-rows.ts'
import {
  parsed,
  type Route,
  routeValues,
  valuesOfFilter,
} from '../../../server/tables/shards/shard-routing.ts'
import { rowFilterOf } from '../../../server/tables/statements/select-rows.ts'
import type { ReadStep, RelatedAccess } from '../../../server/views/read-planner.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { DataType, type Field, isComparable } from '../../../state/tables/columns/schema.ts'
import { idFieldOf, shardKeyOf } from '../../../state/tables/columns/sharding.ts'
import type {
  Join,
  JoinColumn,
  RelatedSelection,
  Step,
  Test,
} from '../../../state/tables/executor/relations/related-plan.ts'
import { textOf } from '../../../state/tables/filter/expression.ts'
import { compileFilter, type FilterTemplates } from '../../../state/tables/filter/parse-filter.ts'
import type { OrderKey } from '../../../state/tables/filter/row-order.ts'
import { allOf, isIn, nameOf } from '../../../state/tables/filter/syntax/build-syntax.ts'
import { timeZoneOf } from '../../../state/tables/request/property-values.ts'
import { withTimeZone } from '../../../state/tables/request/read-plans.ts'
import { invalidArgument } from '../../arguments.ts'
import type { RelatedCondition, RelatedJoin, RelatedResult, RelatedTest } from '../../related-arguments.ts'
import { lowerWhere, resolveName } from '../lower-where.ts'
import { filterOf } from '../reads/read-options.ts'

/** The most joins and logical operators in one statement, and the most levels of them. */
const NODES_MAX = 1_024
const DEPTH_MAX = 128

/** A planned step, as the joins that start from it need it. */
export type Outer = Route & { readonly table: Table; readonly depth: number }
type Key = { readonly column: JoinColumn; readonly field: Field; readonly name: string }

export class StepPlanner {
  /** By step number. */
  readonly steps: ReadStep[] = []
  readonly warnings: NonNullable<RelatedResult['warnings']>[number][] = []
  /** The label of the first join that uses a sharded table, and can lead to another tenant's or an unsharded table. */
  leavesTenant: string | null = null
  readonly #tables: readonly Table[]
  readonly #drawSeed: () => number
  readonly #routes: Route[][]
  #nodes = 0

  /** `tables` starts with the statement's own. */
  constructor(tables: readonly Table[], drawSeed: () => number) {
    this.#tables = tables
    this.#drawSeed = drawSeed
    this.#routes = tables.map(() => [])
  }

  /** The shards that the steps so far can read, for each of the tables. */
  get accesses(): RelatedAccess[] {
    return this.#tables.map((table, at) => {
      const routes = this.#routes[at] as Route[]
      if (routes.length === 1) return { table, ...(routes[0] as Route) }
      const values = routes.map(({ shardValues }) => shardValues)
      return {
        table,
        shards: [...new Set(routes.flatMap(({ shards }) => shards))],
        shardValues: values.includes(null) ? null : [...new Set(values.flat() as string[])],
      }
    })
  }

  /** Call after all steps have been planned. */
  selectionOf(root: Step): RelatedSelection {
    const uses = this.accesses.map(({ table: { id, schema }, shards }) => ({
      table: id,
      revision: schema.revision ?? 0,
      shards,
    }))
    return { root, uses }
  }

  /** Plans the first step. Its filter chooses its shards, unless `route` is given. It may have none. */
  root(condition: RelatedCondition, route?: Route): [Step, Outer] {
    return this.#step(0, condition, 0, (own) => route ?? own, [])
  }

  join(outer: Outer, given: RelatedJoin): [Join, Outer] {
    const { table: position, isMany, label } = requireObject(given)
    const table = (Number.isInteger(position) ? this.#tables[position] : undefined) ?? malformed()
    if (typeof label !== 'string') malformed()
    const [from, to] = [keysOf(outer.table, given.from, label), keysOf(table, given.to, label)]
    if (from.length !== to.length) malformed()
    for (const [at, key] of from.entries()) requireComparable(label, key, to[at] as Key)
    const isGuarded = this.#confine(given, [outer.table, from], [table, to])
    // Equal values of the shard keys are in equal buckets.
    const isBeside = from.some(({ field }, at) => field.isShardKey && to[at]?.field.isShardKey)
    if (!isBeside && (shardKeyOf(outer.table.schema) ?? shardKeyOf(table.schema)) !== null)
      this.leavesTenant ??= label
    const routeOf = (own: Route): Route =>
      isBeside ? outer : own.shards.length > 0 ? own : { ...own, shards: [0] }
    const [step, inner] = this.#step(position, given, outer.depth + 1, routeOf, to)
    const join = { ...step, from: from.map(({ column }) => column), to: to.map(({ column }) => column) }
    if (!isGuarded) return [join, inner]
    const [parent, key] = isMany ? [outer.table, from] : [table, to]
    const [parents] = this.#step(this.#tables.indexOf(parent), {}, outer.depth, (own) => own, key)
    const columns = key.map(({ column }) => column)
    const message = `${label} must include the shard key of '${parent.name}', because several tenants have rows with the same ${key.map(({ name }) => name).join(' and ')}`
    return [{ ...join, guard: { parents: { ...parents, from: columns, to: columns }, message } }, inner]
  }

  /** Adds the order of a step to its shape in the activity report. */
  recordOrder({ number }: Step, orderBy: readonly OrderKey[]): void {
    const step = this.steps[number] as ReadStep
    if (orderBy.length > 0) this.steps[number] = { ...step, shape: { ...step.shape, orderBy } }
  }

  recordKind({ number }: Step, kind: string): void {
    const step = this.steps[number] as ReadStep
    this.steps[number] = { ...step, shape: kind === 'get' ? { kind } : { ...step.shape, kind } }
  }

  /** Adds the shard keys to a join that lacks them, if both tables have the same. Returns true if the join needs a guard instead. */
  #confine({ isMany, label }: RelatedJoin, ...sides: [[Table, Key[]], [Table, Key[]]]): boolean {
    const [own, other] = sides.map(([table]) => tenantFieldOf(table))
    const [parent, key] = sides[isMany ? 0 : 1]
    const shardKey = (isMany ? own : other) ?? null
    if (shardKey === null || key.some(({ field }) => field.id === shardKey.id)) return false
    this.warnings.push([
      `${label} lacks the shard key of '${parent.name}'`,
      `Declare shardBy in the handle, and add '${shardKey.name}' to the relation.`,
    ])
    if (own?.name === other?.name && own?.type === other?.type) {
      for (const [table, keys] of sides) keys.unshift(...keysOf(table, [shardKey.name], label))
      return false
    }
    // The rows of an ordinary table belong to no tenant, so tenants may share them by a field such as a category.
    return other !== null || key.some(({ field }) => field.id === idFieldOf(parent.schema).id)
  }

  /** `keys` are the fields by which the step is joined. */
  #step(
    position: number,
    condition: RelatedCondition,
    depth: number,
    routeOf: (own: Route) => Route,
    keys: readonly Key[],
  ): [Step, Outer] {
    this.#count(depth)
    const table = this.#tables[position] as Table
    const { schema, properties } = table
    requireLoaded(table)
    const bound = withSeed(
      { u32: this.#drawSeed },
      withTimeZone(filterOf(schema, condition), timeZoneOf(properties)),
    )
    const { expression } = bound
    // The executor may never run the filter if the outer step has no rows.
    if (condition.filter !== undefined)
      parsed(() => compileFilter(expression, schema, bound.values as FilterTemplates))
    const { shards, shardValues } = routeOf(routeValues(table, valuesOfFilter(schema, bound)))
    this.#routes[position]?.push({ shards, shardValues })
    const number = this.steps.length
    const terms = keys.map(({ name }) => isIn(nameOf(name), []))
    const own = typeof expression === 'string' ? [] : [expression.tree]
    const shown = {
      expression:
        terms.length === 0 ? expression : { text: textOf(expression), tree: allOf([...terms, ...own]) },
      values: bound.values as FilterTemplates,
    }
    this.steps.push({ table, shards, shape: { kind: 'query', filter: shown } })
    const outer = { table, shards, shardValues, depth }
    const tests = this.#tests(outer, condition.tests)
    const filter = rowFilterOf(table, bound)
    return [{ number, table: table.id, shards, shardValues, filter, tests }, outer]
  }

  #tests(outer: Outer, given: RelatedCondition['tests']): Test[] {
    const conjunction = (condition: RelatedCondition): Test[] => {
      const inner = { ...outer, depth: outer.depth + 1 }
      this.#count(inner.depth)
      const where = lowerWhere(outer.table.schema, requireObject(condition).where ?? {})
      const tests = this.#tests(inner, condition.tests)
      return where === null ? tests : [{ kind: 'where', condition: where }, ...tests]
    }
    return requireList(given).map((test: RelatedTest): Test => {
      const { kind } = requireObject(test)
      if (test.kind === 'exists') return { kind: 'exists', join: this.join(outer, test.join)[0] }
      if (test.kind === 'not') return { kind: 'not', tests: conjunction(test.condition) }
      const branches = requireList(test.branches).map(conjunction)
      return kind === 'or' && branches.length > 0 ? { kind, branches } : malformed()
    })
  }

  #count(depth: number): void {
    if (++this.#nodes > NODES_MAX || depth > DEPTH_MAX)
      throw invalidArgument(
        `a call uses at most ${NODES_MAX} relations and conditions on them, on up to ${DEPTH_MAX} levels`,
      )
  }
}

/** The shard key, unless the table has none or its IDs are unique across its shards. */
function tenantFieldOf({ schema }: Table): Field | null {
  const shardKey = shardKeyOf(schema)
  return shardKey?.isPrimaryKey === false ? shardKey : null
}

function keysOf({ schema }: Table, names: readonly string[], label: string): Key[] {
  if (requireList(names).length === 0 || !names.every(isString)) malformed()
  return names.map((name) => {
    const { field, path } = resolveName(schema, name, label)
    const [key] = path
    if (key === undefined ? kindOf(field) === null : !field.isDynamic || path.length > 1)
      throw invalidArgument(`${label} cannot use the field '${name}' as a key`)
    return {
      field,
      name,
      column: key === undefined ? { field: field.id } : { field: field.id, key: String(key) },
    }
  })
}

/** A member of the dynamic field can have any type, except that it stores a date as a string. */
function requireComparable(label: string, from: Key, to: Key): void {
  const [own, other] = [kindOf(from.field), kindOf(to.field)]
  if (own === other || ((own === null || other === null) && (own ?? other) !== 'date')) return
  throw invalidArgument(
    `${label} compares the ${own ?? 'JSON value'} '${from.name}' with the ${other ?? 'JSON value'} '${to.name}'`,
  )
}

function kindOf({ type }: Field): 'string' | 'number' | 'boolean' | 'date' | null {
  if (type === DataType.varChar || type === DataType.text) return 'string'
  if (type === DataType.bool) return 'boolean'
  if (type === DataType.timestamptz) return 'date'
  return isComparable(type) && type !== DataType.json && type !== DataType.array ? 'number' : null
}

export function requireObject<Value>(value: Value): Value {
  return isPlainObject(value) ? value : malformed()
}

/** An absent list is empty. */
export function requireList<Item>(list: readonly Item[] | undefined): readonly Item[] {
  return list === undefined ? [] : Array.isArray(list as unknown) ? list : malformed()
}

export function malformed(): never {
  throw invalidArgument('the relations of the call are malformed')
}
