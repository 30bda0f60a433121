/**
 * Evaluates the tests of a step. Either table of a join may have millions of rows, so the matcher never holds all keys of one. It
 * uses two methods:
 *
 * - Probing reads a batch of candidates in the requested order, and looks their keys up in the related table. It ends early if
 *   many rows match.
 * - Rewriting reads the keys of all related rows that match, and puts a list of them into the step's filter. It works if few do.
 *
 * The matcher probes for as long as the matches are frequent or the candidates few. Then it rewrites the tests that it can, and
 * continues to probe for the others.
 */

import { DataType, type Field } from '../../columns/schema.ts'
import { shardKeyOf } from '../../columns/sharding.ts'
import type { Task } from '../../common/task.ts'
import { expressionOf } from '../../filter/expression.ts'
import { type OrderKey, withKeyOrder } from '../../filter/row-order.ts'
import { allOf, anyOf, complement } from '../../filter/syntax/build-syntax.ts'
import type { Syntax } from '../../filter/syntax/syntax.ts'
import { narrow } from '../../values/exact-json.ts'
import { gatherBlock, keysInBlock, type RowBlock, toRows } from '../../values/row-block.ts'
import { encodePosition } from '../../view/order-position.ts'
import { Rejection } from '../rejection.ts'
import { type RowFilter, restricted } from '../row-selection.ts'
import type { TableLayout } from '../table.ts'
import { type Owned, PAGE_ROWS } from './filtered-probe.ts'
import {
  hasKeyIn,
  type JoinKey,
  type JoinKeys,
  joinKeysOf,
  NO_KEY,
  splitByBranches,
  withKeys,
} from './join-keys.ts'
import {
  fieldsOfColumns,
  fieldsOfTests,
  type Join,
  NO_LIMIT,
  type Step,
  type TenantGuard,
  type Test,
} from './related-plan.ts'
import type { StepReader } from './step-reader.ts'

export type Scan = {
  /** The fields that the visited rows must have. */
  readonly fields: readonly number[]
  readonly order: readonly OrderKey[]
  readonly after?: readonly string[] | undefined
  /** The scan may end once it has visited this many rows. */
  readonly wanted: number
  /** The caller would rather have a filter that selects exactly the matches than visit them. */
  readonly acceptsFilter?: true | undefined
}

type Rewritten = Pick<Step, 'filter' | 'tests'>

const BATCH_ROWS_MIN = 64
const BATCH_ROWS_MAX = 4_096
/** If none of this many candidates has matched, the matches are probably too rare for probing. */
const FRUITLESS_ROWS = 256
/** A further batch is this much larger than the rate of matches suggests, because a batch that falls short costs more reads. */
const BATCH_MARGIN = 1.5
const BATCH_GROWTH_MAX = 4

export class Matcher {
  readonly #reader: StepReader
  /** A test is rewritten if fewer related rows than this match it. */
  readonly #listedRowsMax: number

  constructor(reader: StepReader, listedRowsMax: number = PAGE_ROWS) {
    this.#reader = reader
    this.#listedRowsMax = listedRowsMax
  }

  /** Visits the matches of a step in order, in batches. Returns null, or the filter that the scan accepts in place of any visit. */
  *scan(step: Step, scan: Scan, visit: (rows: RowBlock) => Task<void>): Task<RowFilter | null> {
    const { schema, key } = this.#reader.tableOf(step)
    const { order, wanted, acceptsFilter } = scan
    const fields = [
      ...new Set([key.id, ...scan.fields, ...fieldsOfColumns(order), ...fieldsOfTests(step.tests)]),
    ]
    let { after } = scan
    let current: Rewritten = step
    let limit = Math.min(BATCH_ROWS_MAX, BATCH_ROWS_MIN + 2 * wanted)
    for (let probed = 0, found = 0; ;) {
      const query = {
        filter: current.filter,
        fields,
        limit,
        orderBy: order,
        after,
        isTransient: true,
      } as const
      const rows = yield* this.#reader.query(step, query)
      const isLast = rows.count < limit
      if (acceptsFilter && current === step && !isLast) {
        current = yield* this.#rewrite(step)
        if (current.tests.length === 0) return current.filter
      }
      const matches = yield* this.keepMatches(step, rows, probed === 0 ? step.tests : current.tests)
      if (matches.count > 0) yield* visit(matches)
      found += matches.count
      probed += limit
      if (isLast || found >= wanted) return null
      after = encodePosition(toRows(schema, rows), rows.count - 1, withKeyOrder(order, key.id))
      const expected = ((wanted - found) * probed) / Math.max(1, found)
      if (current === step && (expected > BATCH_ROWS_MAX || (found === 0 && probed >= FRUITLESS_ROWS)))
        current = yield* this.#rewrite(step)
      limit =
        current.tests.length === 0
          ? Math.min(PAGE_ROWS, wanted - found)
          : Math.ceil(
              Math.min(BATCH_ROWS_MAX, BATCH_GROWTH_MAX * probed, BATCH_ROWS_MIN + BATCH_MARGIN * expected),
            )
    }
  }

  /** The rows that pass `tests`. They must have the primary key, and the fields that the tests read. */
  *keepMatches(step: Step, rows: RowBlock, tests: readonly Test[] = step.tests): Task<RowBlock> {
    if (tests.length === 0 || rows.count === 0) return rows
    return subsetOf(rows, yield* this.#passing(step, rows, tests))
  }

  /** The keys with which `rows`, of the outer step, look up the rows of a join. */
  *keysFor(outer: Step, rows: RowBlock, { from, guard }: Join): Task<JoinKeys> {
    const found = joinKeysOf(this.#reader.tableOf(outer), rows, from)
    if (guard !== undefined) yield* this.#requireOneTenant(guard, found.keys)
    return found
  }

  /** For each of `rows`, the number of its matches in the join. It may stop counting at `limit`. */
  *countFor(outer: Step, rows: RowBlock, join: Join, limit: number = NO_LIMIT): Task<number[]> {
    const { keys, positions } = yield* this.keysFor(outer, rows, join)
    const counts =
      join.tests.length === 0
        ? (yield* this.#reader.probe(
            { step: join, columns: join.to, keys },
            { fields: null, order: [], limit },
          )).counts
        : yield* this.#countMatches(join, keys, limit)
    return positions.map((position) => (position === NO_KEY ? 0 : (counts[position] as number)))
  }

  /** Visits the matches of a join that have one of `keys`, in batches and in no order, until `visit` returns false. */
  eachMatch(
    join: Join,
    keys: readonly JoinKey[],
    fields: readonly number[],
    visit: (batch: Owned) => Task<boolean>,
  ): Task<void> {
    const all = [...new Set([this.#reader.tableOf(join).key.id, ...fields, ...fieldsOfTests(join.tests)])]
    return this.#reader.eachBatch({ step: join, columns: join.to, keys }, all, (batch) =>
      this.#visitMatches(join, batch, visit),
    )
  }

  *#visitMatches(join: Join, { rows, owners }: Owned, visit: (batch: Owned) => Task<boolean>): Task<boolean> {
    if (rows.count === 0) return true
    const passing = (yield* this.#passing(join, rows, join.tests)).filter((at) => owners[at] !== NO_KEY)
    if (passing.length === 0) return true
    return yield* visit({ rows: subsetOf(rows, passing), owners: passing.map((at) => owners[at] as number) })
  }

  *#countMatches(join: Join, keys: readonly JoinKey[], limit: number): Task<number[]> {
    const counts = keys.map(() => 0)
    let completed = 0
    // oxlint-disable-next-line require-yield -- counting a batch takes one step
    yield* this.eachMatch(join, keys, [], function* ({ owners }) {
      for (const owner of owners)
        if ((counts[owner] = (counts[owner] as number) + 1) === limit) completed += 1
      return completed < keys.length
    })
    return counts
  }

  /** The positions of the rows that pass all tests, in ascending order. */
  *#passing(step: Step, rows: RowBlock, tests: readonly Test[]): Task<number[]> {
    let positions = Array.from({ length: rows.count }, (_, at) => at)
    for (const test of tests) {
      if (positions.length === 0) break
      const results = yield* this.#evaluate(step, subsetOf(rows, positions), test)
      positions = positions.filter((_, at) => results[at] !== 0)
    }
    return positions
  }

  /** A number for each row, which is 0 if the row fails the test. */
  *#evaluate(step: Step, rows: RowBlock, test: Test): Task<readonly number[]> {
    if (test.kind === 'exists') return yield* this.countFor(step, rows, test.join, 1)
    if (test.kind === 'where') {
      // Each row is looked up again by its primary key, with the condition as the filter.
      const key = [{ field: this.#reader.tableOf(step).key.id }]
      const filter = { ...step.filter, expression: expressionOf(test.condition) }
      return yield* this.countFor(
        step,
        rows,
        { ...step, filter, tests: [], from: key, to: key, guard: undefined },
        1,
      )
    }
    const isOr = test.kind === 'or'
    const results = Array.from({ length: rows.count }, () => Number(!isOr))
    let remaining = [...results.keys()]
    for (const branch of isOr ? test.branches : [test.tests]) {
      for (const at of yield* this.#passing(step, subsetOf(rows, remaining), branch))
        results[remaining[at] as number] = Number(isOr)
      remaining = remaining.filter((at) => results[at] !== Number(isOr))
    }
    return results
  }

  /** Moves the tests that few related rows match into the step's filter. */
  *#rewrite(step: Step): Task<Rewritten> {
    const table = this.#reader.tableOf(step)
    let { filter } = step
    const tests: Test[] = []
    for (const test of step.tests) {
      const condition = yield* this.#conditionOf(table, [test])
      if (condition === null) tests.push(test)
      else filter = restricted(filter, condition)
    }
    return { filter, tests }
  }

  /** The condition that equals the conjunction of `tests`, or null if one of them cannot be rewritten. */
  *#conditionOf(table: TableLayout, tests: readonly Test[]): Task<Syntax | null> {
    const parts: Syntax[] = []
    for (const test of tests) {
      if (test.kind === 'where') parts.push(test.condition)
      else if (test.kind === 'exists') {
        const keys = yield* this.#listKeys(test.join)
        if (keys === null) return null
        parts.push(hasKeyIn(table, test.join.from, keys))
      } else {
        const branches: Syntax[] = []
        for (const branch of test.kind === 'or' ? test.branches : [test.tests]) {
          const condition = yield* this.#conditionOf(table, branch)
          if (condition === null) return null
          branches.push(condition)
        }
        parts.push(test.kind === 'or' ? anyOf(branches) : complement(allOf(branches)))
      }
    }
    return allOf(parts)
  }

  /** The keys of all matches of a join. Null if they are too many for one filter. */
  *#listKeys(join: Join): Task<readonly JoinKey[] | null> {
    // The guard refuses a key only if a candidate has it.
    if (join.guard !== undefined) return null
    const table = this.#reader.tableOf(join)
    const { filter, tests } = yield* this.#rewrite(join)
    const rows = yield* this.#reader.query(join, {
      filter: withinTenants(table, filter, join.shardValues),
      fields: [...new Set([table.key.id, ...fieldsOfColumns(join.to), ...fieldsOfTests(tests)])],
      limit: this.#listedRowsMax,
      isTransient: true,
    })
    if (rows.count === this.#listedRowsMax) return null
    const { keys } = joinKeysOf(table, yield* this.keepMatches(join, rows, tests), join.to)
    return splitByBranches(keys).length > 1 ? null : keys
  }

  *#requireOneTenant({ parents, message }: TenantGuard, keys: readonly JoinKey[]): Task<void> {
    const shardKey = shardKeyOf(this.#reader.tableOf(parents).schema) as Field
    const tenants = new Map<number, unknown>()
    // oxlint-disable-next-line require-yield -- checking a batch takes one step
    yield* this.eachMatch(parents, keys, [shardKey.id], function* ({ rows, owners }) {
      for (const [at, tenant] of keysInBlock(rows, shardKey).entries()) {
        const owner = owners[at] as number
        if ((tenants.get(owner) ?? tenant) !== tenant) throw new Rejection('parameterInvalid', message)
        tenants.set(owner, tenant)
      }
      return true
    })
  }
}

/** `positions` must be ascending and distinct. */
function subsetOf(rows: RowBlock, positions: readonly number[]): RowBlock {
  return positions.length === rows.count ? rows : gatherBlock(rows, new Uint32Array(positions))
}

/** A bucket has the rows of other tenants too, whose keys no candidate can have. */
function withinTenants(table: TableLayout, filter: RowFilter, values: Step['shardValues']): RowFilter {
  if (values === null) return filter
  const { id, type } = shardKeyOf(table.schema) as Field
  const keys = values.map((value) => [type === DataType.int64 ? narrow(BigInt(value)) : value])
  return withKeys(table, filter, [{ field: id }], keys)
}
