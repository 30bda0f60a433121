/**
 * Runs the same random functions as procedures on one node, and as callbacks of `db.transaction()` on another. Their results, their
 * errors, the stored rows and the jobs must be equal. Each step is one frame of calls. Meanwhile one table is migrated, and the
 * functions keep its first definition.
 *
 *   SEED=7 STEPS=2000 node --test test/integration/library/procedure-model.test.ts
 */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { inspect, isDeepStrictEqual } from 'node:util'
import { createSimRandom } from '../../../sim/world/random.ts'
import type { Row } from '../../../src/index.ts'
import { ProcedureFrames } from '../../../src/library/commits/procedure-frames.ts'
import { numberOption } from '../../../tools/number-option.ts'
import { SCHEMA_CHANGES } from '../../compatibility/upgrade/statement-tables.ts'
import { coverageOf, coverageOfRows, REQUIRED } from './procedure-model/coverage.ts'
import { type Drawn, FunctionGenerator } from './procedure-model/draw-functions.ts'
import { ModelNode, type Outcome } from './procedure-model/model-node.ts'
import { procedureNameOf } from './procedure-model/model-tables.ts'
import { fromData, isFailure } from './procedure-model/run-function.ts'

const DEFAULT_STEPS = 150
const SEED = numberOption('SEED', process.env['SEED'] ?? '1')
const STEPS = numberOption('STEPS', process.env['STEPS'] ?? String(DEFAULT_STEPS))
/** Such a run continues after its steps until it has exercised everything, and fails if that takes this many more. */
const MUST_COVER = STEPS >= DEFAULT_STEPS
const EXTRA_STEPS_MAX = 1_000
const SCHEMA_CHANGE_INTERVAL = 35
const HANDLER_INTERVAL = 8

const show = (value: unknown): string =>
  inspect(value, {
    depth: null,
    breakLength: Infinity,
    compact: true,
    maxArrayLength: 16,
    maxStringLength: 200,
  })

function pair(called: unknown, transacted: unknown): string {
  return isDeepStrictEqual(called, transacted)
    ? `    both: ${show(called)}`
    : `  ! procedure:   ${show(called)}\n  ! transaction: ${show(transacted)}`
}

function describe(functions: readonly Drawn[], sides: readonly (readonly Outcome[])[]): string {
  const lines = functions.flatMap(({ scope, tenant, style, throws, calls }, position) => {
    const outcomes = sides.map((side) => side[position] as Outcome)
    const resultsAt = (at: number) =>
      outcomes.map((one) => (isFailure(one) ? 'lost' : one[at])) as [unknown, unknown]
    return [
      `${procedureNameOf(scope)} ${show({ tenant, style, throws })}`,
      ...calls.flatMap(({ table, method, args }, at) => [
        `  ${table ?? 'tx'}.${method}(${args.map(fromData).map(show).join(', ')})`,
        pair(...resultsAt(at)),
      ]),
      `  end\n${pair(...(outcomes.map((one) => (isFailure(one) ? one : 'committed')) as [unknown, unknown]))}`,
    ]
  })
  return lines.join('\n')
}

/** The tables that the functions name, and those that a reference links to them. */
function tablesOf(functions: readonly Drawn[]): Set<string> {
  return new Set(
    functions.flatMap(({ scope, calls }) =>
      scope.family === 'references' ? Object.keys(scope.tables) : calls.flatMap(({ table }) => table ?? []),
    ),
  )
}

/**
 * Compares outcomes. A statement on another tenant may have a second error. A transaction can find that one first, because it runs
 * the statement on that tenant's shard, which a procedure does not have.
 */
function agree(called: unknown, transacted: unknown, depth = 0): boolean {
  if (isFailure(called) && called.failure['code'] === 'crossShard' && isFailure(transacted))
    if (transacted.failure['code'] === 'parameterInvalid') return true
  if (depth === 2 || !Array.isArray(called) || !Array.isArray(transacted))
    return isDeepStrictEqual(called, transacted)
  return (
    called.length === transacted.length && called.every((one, at) => agree(one, transacted[at], depth + 1))
  )
}

/** Compares two lists, and returns the first. */
function requireEqual<Item>(
  what: string,
  [called = [], transacted = []]: Item[][],
  context: () => string,
): Item[] {
  for (let at = 0; at < Math.max(called.length, transacted.length); at++)
    if (!isDeepStrictEqual(called[at], transacted[at]))
      assert.fail(`${what} differ at position ${at}\n${pair(called[at], transacted[at])}\n${context()}`)
  return called
}

/** The result returns the number of frames into which the handle has collected its calls since it was last asked. */
function watchFrames({ mock }: TestContext): () => number {
  const { prototype } = ProcedureFrames
  // oxlint-disable-next-line typescript/unbound-method -- it is applied to the handle's instance
  const { add } = prototype
  const sends = mock.method(prototype as unknown as { send(): void }, 'send').mock
  const frames: number[] = []
  mock.method(prototype, 'add', function (this: ProcedureFrames, ...args: Parameters<typeof add>) {
    frames.push(sends.callCount())
    return add.apply(this, args)
  })
  return () => new Set(frames.splice(0)).size
}

test(`random functions have the same effects as procedures and as transactions (SEED=${SEED})`, async (t) => {
  await using stack = new AsyncDisposableStack()
  const nodes = await Promise.all(
    [true, false].map((usesProcedures) => ModelNode.start(stack, SEED, usesProcedures)),
  )
  const onBoth = <Result>(run: (node: ModelNode) => Promise<Result>) => Promise.all(nodes.map(run))
  const stored = new Map<string, readonly Row[]>()
  const generator = new FunctionGenerator(createSimRandom(SEED), (table) => stored.get(table) ?? [])
  const takeFrameCount = watchFrames(t)
  const covered = new Map<string, number>()
  const uncovered = (): string[] => REQUIRED.filter((name) => !covered.has(name))
  const lastStep = (): number => (MUST_COVER && uncovered().length > 0 ? STEPS + EXTRA_STEPS_MAX : STEPS)
  let step = 0
  while (step++ < lastStep()) {
    const change = SCHEMA_CHANGES[step / SCHEMA_CHANGE_INTERVAL - 1]
    if (change !== undefined) await onBoth(({ db }) => change.apply(db.tables))
    const functions = generator.frame()
    // Constraints are what can fail a commit after its function has completed the job.
    const hasJob = step % HANDLER_INTERVAL === 0 || functions[0]?.scope.family === 'references'
    const ends = await onBoth(async (node) =>
      hasJob ? node.runInHandler(functions) : { outcomes: await node.run(functions), job: null },
    )
    const sides = ends.map(({ outcomes }) => outcomes)
    const context = (): string =>
      `SEED=${SEED} STEPS=${step}\n${hasJob ? `the job\n${pair(ends[0]?.job, ends[1]?.job)}\n` : ''}${describe(functions, sides)}`
    assert.equal(takeFrameCount(), 1, 'the calls of a step share a frame')
    if (ends[0]?.job !== ends[1]?.job || !agree(sides[0], sides[1]))
      assert.fail(`the outcomes differ\n${context()}`)

    const after = new Map<string, readonly Row[]>()
    for (const table of tablesOf(functions))
      after.set(
        table,
        requireEqual(`the rows of ${table}`, await onBoth((node) => node.rowsOf(table)), context),
      )
    const jobs = await onBoth((node) => node.takeJobs())
    // Each tenant has its own outbox, so the jobs of different tenants have no order.
    if (new Set(functions.map(({ tenant }) => tenant)).size > 1)
      for (const own of jobs) own.sort((left, right) => show(left).localeCompare(show(right)))
    requireEqual('the jobs', jobs, context)

    const names = [
      ...coverageOf(functions, sides[0] as Outcome[]),
      ...coverageOfRows(functions, stored, after),
    ]
    if (ends[0]?.job) names.push(ends[0].job)
    for (const name of names) covered.set(name, (covered.get(name) ?? 0) + 1)
    for (const [table, rows] of after) stored.set(table, rows)
  }
  t.diagnostic(
    `${step - 1} steps: ${inspect(Object.fromEntries(covered), { sorted: true, breakLength: Infinity })}`,
  )
  if (MUST_COVER) assert.deepEqual(uncovered(), [])
})
