/** Faulty procedures on a real node (docs/internals/design/tables/procedures.md#faults). */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, type Database, type HoldfastError, increment } from '../../../src/index.ts'
import type * as faulty from '../../support/faulty-procedures.ts'
import { readEndpointsJson, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

const MODULE = join(import.meta.dirname, '../../support/faulty-procedures.ts')
const HANG = { timeout: 240_000 }
const RESTART = /a procedure forced a restart/g

type Name = Exclude<keyof typeof faulty, 'COUNTERS'>

async function startNode(t: TestContext) {
  const directory = await temporaryDirectory(t)
  const node = await startNodeProcess(t, directory, ['--procedures', MODULE])
  const url = `holdfast://127.0.0.1:${(await readEndpointsJson(directory)).redis.port}`
  const [db, other]: [Database, Database] = [await connect(url), await connect(url)]
  t.after(() => Promise.all([db.close(), other.close()]))
  const counters = await other.tables.create('counters', { schema: { n: 'integer' } })
  await counters.insert([{ id: 1, n: 0 }])
  let expected = 0
  /** Makes the call between innocent ones of its frame and of another handle, and checks that exactly those are applied. */
  const amongInnocents = async (name: Name, variant?: number): Promise<HoldfastError | undefined> => {
    const before = [db.procedures.call('count'), other.procedures.call('count')]
    const outcome = db.procedures.call(name, variant).catch((error: unknown) => error)
    const innocents = [...before, db.procedures.call('count'), counters.update([1], { n: increment(1) })]
    await Promise.all(innocents)
    expected += innocents.length
    const result = (await outcome) as HoldfastError | undefined
    assert.equal((await counters.getOne({ id: 1 })).n, expected, name)
    return result
  }
  const log = (): string => node.out() + node.err()
  return { node, db, amongInnocents, log, restarts: () => log().match(RESTART)?.length ?? 0 }
}

test('a faulty call that returns control fails alone, without a restart', HANG, async (t) => {
  const { node, db, amongInnocents, log, restarts } = await startNode(t)
  const problems: readonly (readonly [Name, RegExp])[] = [
    ['awaitsTimer', /awaited something other than a call on tx/],
    ['awaitsFile', /awaited something other/],
    ['awaitsForever', /awaited something other/],
    ['readsForever', /ran (for )?more than/],
    ['exits', /called process.exit/],
    ['returnsFunction', /returned a value that cannot be sent/],
  ]
  for (const [name, problem] of problems) {
    const error = await amongInnocents(name)
    assert.equal(error?.code, 'procedureFailed', name)
    assert.match(error.message, new RegExp(`^procedure '${name}' ${problem.source}`))
  }
  for (const name of ['leavesRejection', 'throwsInMicrotask'] as const)
    assert.equal((await amongInnocents(name))?.message, 'stray', name)
  assert.equal((await amongInnocents('forgetsAwait'))?.code, 'uniqueViolation')
  assert.equal((await amongInnocents('overflowsStack'))?.name, 'RangeError')
  assert.match(String((await amongInnocents('overflowsInStatement'))?.message), /call stack|ran more than/)

  for (const name of ['leaksTx', 'throwsLater', 'rejectsLater', 'exitsLater'] as const)
    assert.equal(await amongInnocents(name), undefined, name)
  while (![/late exception/, /late rejection/, /cannot call process.exit/].every((line) => line.test(log())))
    await sleep(20)
  assert.equal(await db.procedures.call('codeOfLeakedTx'), 'closed')
  await amongInnocents('codeOfLeakedTx')
  assert.equal(restarts(), 0)
  node.kill('SIGTERM')
  assert.equal((await node.exited).code, 0)
})

test('the node stops a call that loops or fills the memory, and serves the others', HANG, async (t) => {
  const { amongInnocents, restarts } = await startNode(t)
  const problems: readonly (readonly [Name, RegExp])[] = [
    ['loops', /ran for 2 s without a call on tx/],
    ['loopsAfterAwait', /ran for 2 s/],
    ['chainsMicrotasks', /ran for 2 s/],
    // A slow host reaches the limit on time first.
    ['fillsHeap', /(took more than .* of memory|ran for 2 s)/],
    ['fillsBuffers', /(took more than .* of memory|ran for 2 s)/],
  ]
  for (const [name, problem] of problems) {
    const error = await amongInnocents(name)
    t.diagnostic(String(error?.message))
    assert.equal(error?.code, 'procedureFailed', name)
    assert.match(error.message, new RegExp(`^procedure '${name}' ${problem.source}`))
  }
  assert.equal(restarts(), problems.length)

  // The same call is refused without running. A second restart suspends the procedure for any argument.
  await amongInnocents('fillsBuffers')
  await amongInnocents('fillsBuffers', 1)
  assert.match(String((await amongInnocents('fillsBuffers', 2))?.message), /is suspended for 10 minutes/)
  assert.equal(restarts(), problems.length + 1)
})

test('the node stops a timer that loops after its call has ended', HANG, async (t) => {
  const { amongInnocents, restarts, log } = await startNode(t)
  await amongInnocents('loopsLater')
  while (restarts() === 0) await amongInnocents('codeOfLeakedTx')
  assert.match(log(), /procedure 'loopsLater' ran for 2 s/)
})
