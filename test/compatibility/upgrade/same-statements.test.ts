/**
 * Runs the same random statements in every call form on a node of this build and on one of the previous release, and compares the results,
 * the error codes and the stored rows.
 * `SEED` is the first seed, `SEEDS` their number, and `STEPS` the length of each run.
 */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { inspect, isDeepStrictEqual } from 'node:util'
import { createSimRandom } from '../../../sim/world/random.ts'
import * as current from '../../../src/index.ts'
import { numberOption } from '../../../tools/number-option.ts'
import { importFromRelease, LATEST_RELEASE } from '../../../tools/previous-release.ts'
import { temporaryDirectory } from '../../integration/holdfast-process.ts'
import { createTables } from './create-tables.ts'
import { urlOf } from './library-load.ts'
import { FORMS, METHODS, StatementGenerator, type Step } from './random-statements.ts'
import { Failure, type Outcome, StatementRunner } from './statement-runner.ts'
import { SCHEMA_CHANGES, TABLES, type Table } from './statement-tables.ts'
import { createNodes } from './upgrade-cluster.ts'

const DEFAULT_STEPS = 200
const SEED = numberOption('SEED', process.env['SEED'] ?? '1')
const SEEDS = numberOption('SEEDS', process.env['SEEDS'] ?? '1')
const STEPS = numberOption('STEPS', process.env['STEPS'] ?? String(DEFAULT_STEPS))
const SCHEMA_CHANGE_INTERVAL = 45

const released = (await importFromRelease(LATEST_RELEASE, 'src/index.ts')) as typeof current

/** The clients of this build's node and of the released node. Each step draws a pair. A node serves only its own library. */
const CLIENT_PAIRS = [
  ['open()', 'open()'],
  ['open()', 'open()'],
  ['connect()', 'connect()'],
  ['connect()', 'connect()'],
  ['connect()', 'open()'],
  ['open()', 'connect()'],
] as const
type Clients = Readonly<Record<(typeof CLIENT_PAIRS)[number][number], current.Database>>
type Side = { readonly runner: StatementRunner; readonly clients: Clients }

const OPTIONS = {
  onLog: (entry: current.LogEntry) => entry.level === 'error' && console.error(entry),
} as const

async function startSide(
  t: TestContext,
  stack: AsyncDisposableStack,
  library: typeof current,
): Promise<Side> {
  const dataDir = await temporaryDirectory(t)
  const db = stack.use(await library.open({ dataDir, listen: { redis: 0, milvus: 0 }, ...OPTIONS }))
  const url = `holdfast://127.0.0.1:${db.endpoints.redis?.port}`
  const clients = { 'open()': db, 'connect()': stack.use(await library.connect(url, OPTIONS)) }
  await createTables(db, db.endpoints.milvus?.port ?? assert.fail())
  return { runner: new StatementRunner(library), clients }
}

/** A gateway without replicas must read every row from the data node of the other release. Both clients use `connect()`. */
async function startMixedSide(
  t: TestContext,
  stack: AsyncDisposableStack,
  gatewayRelease: 'current' | 'previous',
): Promise<Side> {
  const [data, gateway] = await createNodes(t, LATEST_RELEASE, 2)
  assert(data && gateway)
  const hold = `--hold-cluster-version=${LATEST_RELEASE.clusterVersion}`
  await data.start(gatewayRelease === 'current' ? 'previous' : 'current', hold)
  await gateway.start(gatewayRelease, '--gateway-only', `--join=127.0.0.1:${data.ports.peer}`)
  const library = gatewayRelease === 'current' ? current : released
  const db = stack.use(await library.connect(urlOf([gateway]), OPTIONS))
  await createTables(db, gateway.ports.milvus)
  return { runner: new StatementRunner(library), clients: { 'open()': db, 'connect()': db } }
}

const show = (value: unknown): string =>
  inspect(value, {
    depth: null,
    breakLength: Infinity,
    compact: true,
    maxArrayLength: 16,
    maxStringLength: 40,
  })

function describe({ form, writesKey, callers }: Step, [ours, theirs]: readonly Outcome[][]): string {
  const pair = (actual: unknown, expected: unknown): string =>
    isDeepStrictEqual(actual, expected)
      ? `    both: ${show(actual)}`
      : `  ! this build: ${show(actual)}\n  ! ${LATEST_RELEASE.name}:      ${show(expected)}`
  const lines = callers.flatMap((statements, caller) => [
    `caller ${caller}:`,
    ...statements.flatMap(({ number, table, isTyped, method, args }, at) => [
      `  #${number} ${table.name}.${method}(${args.map(show).join(', ')}), ${isTyped ? `typed with ${Object.keys(table.options.schema).join()}` : 'untyped'}`,
      pair(ours?.[caller]?.results[at], theirs?.[caller]?.results[at]),
    ]),
    `  end\n${pair(ours?.[caller]?.end, theirs?.[caller]?.end)}`,
  ])
  return [`${form}${writesKey ? ', with a key' : ''}`, ...lines].join('\n')
}

async function compareRows(sides: readonly Side[], table: Table, context: () => string): Promise<void> {
  const [ours = [], theirs = []] = await Promise.all(
    sides.map(({ runner, clients }) => runner.rowsOf(clients['open()'], table)),
  )
  for (let at = 0; at < Math.max(ours.length, theirs.length); at++)
    if (!isDeepStrictEqual(ours[at], theirs[at]))
      assert.fail(
        `row ${at} of ${table.name} differs\nthis build: ${show(ours[at])}\n${LATEST_RELEASE.name}:      ${show(theirs[at])}\n${context()}`,
      )
}

/** The error codes, and the form, table and method of each statement that found or wrote a row. */
function coverageOf({ form, callers }: Step, outcomes: readonly Outcome[]): string[] {
  return outcomes.flatMap(({ results, end }, caller) =>
    [...results, end].flatMap((result, at) => {
      if (result instanceof Failure) return [result.code]
      const statement = callers[caller]?.[at]
      const hasRows = Array.isArray(result) ? result.length > 0 : Boolean(result)
      return statement !== undefined && hasRows ? [form, statement.table.name, statement.method] : []
    }),
  )
}

/** Compares the side that `start` returns with a single node of the previous release. */
async function compare(
  t: TestContext,
  seed: number,
  start: (stack: AsyncDisposableStack) => Promise<Side>,
): Promise<void> {
  await using stack = new AsyncDisposableStack()
  const sides = [await start(stack), await startSide(t, stack, released)]
  const catalogs = sides.map(({ clients }) => clients['open()'].tables)
  const random = createSimRandom(seed)
  const generator = new StatementGenerator(random.fork('statements'))
  const tables = [...TABLES]
  const covered: Record<string, number> = {}
  for (let number = 1; number <= STEPS; number++) {
    const change =
      number % SCHEMA_CHANGE_INTERVAL === 0 ? SCHEMA_CHANGES[number / SCHEMA_CHANGE_INTERVAL - 1] : undefined
    if (change !== undefined) {
      await Promise.all(catalogs.map((collections) => change.apply(collections)))
      tables.push(change.after)
    }
    const step = generator.step(tables)
    const clients = random.pick(CLIENT_PAIRS)
    const outcomes = await Promise.all(
      sides.map((side, at) => side.runner.run(side.clients[clients[at as 0 | 1]], step)),
    )
    const context = (): string =>
      `SEED=${seed} STEPS=${number}: ${clients[0]} on this build, ${clients[1]} on ${LATEST_RELEASE.name}\n${describe(step, outcomes)}`
    if (!isDeepStrictEqual(outcomes[0], outcomes[1])) assert.fail(`the results differ\n${context()}`)
    for (const table of new Set(step.callers.flat().map((statement) => statement.table)))
      await compareRows(sides, table, context)
    for (const name of coverageOf(step, outcomes[1] as Outcome[])) covered[name] = (covered[name] ?? 0) + 1
  }
  for (const table of TABLES) {
    for (const method of ['release', 'load'] as const)
      await Promise.all(catalogs.map((collections) => collections.get(table.name)[method]()))
    await compareRows(sides, table, () => `SEED=${seed} STEPS=${STEPS}: after the views were reloaded`)
  }
  t.diagnostic(inspect(covered, { sorted: true, breakLength: Infinity }))
  // Two nodes that refused everything would also agree.
  const required = [
    ...Object.keys(FORMS),
    ...METHODS,
    ...TABLES.map(({ name }) => name),
    'uniqueViolation',
    'parameterInvalid',
  ]
  if (STEPS >= DEFAULT_STEPS)
    assert.deepEqual(
      required.filter((name) => !(name in covered)),
      [],
    )
}

for (let seed = SEED; seed < SEED + SEEDS; seed++) {
  test(`random statements give the results of release ${LATEST_RELEASE.name} (SEED=${seed})`, (t) =>
    compare(t, seed, (stack) => startSide(t, stack, current)))

  for (const release of ['current', 'previous'] as const)
    test(`in a mixed cluster, a gateway of the ${release} release gives those results too (SEED=${seed})`, (t) =>
      compare(t, seed, (stack) => startMixedSide(t, stack, release)))
}
