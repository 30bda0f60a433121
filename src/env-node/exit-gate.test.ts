import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { test } from 'node:test'

const GATE = JSON.stringify(new URL('exit-gate.ts', import.meta.url).href)
const USEARCH = JSON.stringify(new URL('vector-index/usearch-binding.ts', import.meta.url).href)

/** Spends nearly all its time inside usearch. */
const SEARCHER = `
  import { parentPort } from 'node:worker_threads'
  import { Index } from ${USEARCH}
  const index = new Index({ dimensions: 32, metric: 'l2sq', quantization: 'f32', connectivity: 8, expansion_add: 8, expansion_search: 1, multi: false })
  const vectors = Float32Array.from({ length: 500 * 32 }, Math.random)
  index.add(BigUint64Array.from({ length: 500 }, (_, at) => BigInt(at)), vectors, 1)
  for (;;) {
    index.search(vectors, 100, 1)
    parentPort.postMessage(null)
  }`

function owner(worker: string, body: string): string {
  return `
    import { parentPort, Worker } from 'node:worker_threads'
    import { guardExit } from ${GATE}
    guardExit()
    const worker = new Worker(new URL(${JSON.stringify(`data:text/javascript,${encodeURIComponent(worker)}`)}), { execArgv: [] })
    ${body}`
}

function run(program: string) {
  const options = { input: program, encoding: 'utf8', timeout: 120_000 } as const
  const { status, signal, stdout } = spawnSync(process.execPath, ['--input-type=module'], options)
  return [signal ?? status, stdout]
}

test('process.exit() waits for a native call in a nested worker', () => {
  const relay = owner(SEARCHER, `worker.on('message', () => parentPort.postMessage(null))`)
  assert.deepEqual(run(owner(relay, `worker.on('message', () => process.exit(7))`)), [7, ''])
})

test('an uncaught exception in a worker waits for a native call in a child worker', () => {
  const failing = owner(SEARCHER, `worker.on('message', () => { throw new Error('planted') })`)
  assert.deepEqual(run(owner(failing, `worker.on('error', ({ message }) => console.log(message))`)), [
    0,
    'planted\n',
  ])
})

test('a worker that exits with its ancestors ends itself instead of being terminated', () => {
  // A terminated worker runs no exit listener.
  const idle = `
    import { writeSync } from 'node:fs'
    import { parentPort } from 'node:worker_threads'
    import { exitWithAncestors } from ${GATE}
    process.on('exit', () => writeSync(1, 'ended itself'))
    exitWithAncestors()
    parentPort.on('message', () => {}).postMessage(null)`
  assert.deepEqual(run(owner(idle, `worker.on('message', () => process.exit(7))`)), [7, 'ended itself'])
})
