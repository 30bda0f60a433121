/** `holdfast start` as an operator sees it: endpoints, signals, exit codes. */
import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { waitFor } from '../../compatibility/fixtures/wait-for.ts'
import {
  ANY_PORTS,
  hasEndpoints,
  isListening,
  readEndpointsJson,
  startHoldfast,
  startNodeProcess,
  temporaryDirectory,
} from '../holdfast-process.ts'

/** Shorter than the longest drain timeout, so that a node that waits for that timeout fails the test. */
const HANG_TIMEOUT_MS = 45_000

test('a node prints its endpoints once and writes them to endpoints.json', async (t) => {
  const directory = join(await temporaryDirectory(t), 'made', 'on', 'the', 'way')
  const node = await startNodeProcess(t, directory, ['--node-id', 'alpha'])
  const endpoints = await readEndpointsJson(directory)
  assert.deepEqual(Object.keys(endpoints), ['nodeId', 'pid', 'redis', 'milvus', 'http', 'peer'])
  assert.deepEqual([endpoints.nodeId, endpoints.pid], ['alpha', node.pid])
  const { redis, milvus, http, peer } = endpoints
  assert(milvus !== null)
  assert.equal(
    node.out(),
    `holdfast alpha is serving: redis://127.0.0.1:${redis.port}, milvus http://127.0.0.1:${milvus.port}, http://127.0.0.1:${http.port}, ` +
      `peers 127.0.0.1:${peer.port} (data ${directory}, pid ${node.pid})\n`,
  )
  for (const { host, port } of [redis, milvus, http, peer]) {
    assert.equal(host, '127.0.0.1')
    assert.ok(await isListening(port))
  }
  assert.equal(new Set([redis.port, milvus.port, http.port, peer.port]).size, 4)
  const ask = async (path: string): Promise<readonly [number, string]> => {
    const response = await fetch(`http://127.0.0.1:${http.port}/${path}`)
    return [response.status, await response.text()]
  }
  // The node serves a few milliseconds before its groups have elected leaders.
  for (const endMs = performance.now() + HANG_TIMEOUT_MS; (await ask('readyz'))[0] !== 200;) {
    assert.ok(performance.now() < endMs, 'the node did not become ready')
    await setTimeout(10)
  }
  for (const path of ['livez', 'readyz', 'healthz'])
    assert.deepEqual([path, ...(await ask(path))], [path, 200, 'ok\n'])
})

for (const signal of ['SIGTERM', 'SIGINT'] as const) {
  test(`${signal} stops an idle node before the drain timeout, with exit code 0, and removes endpoints.json`, async (t) => {
    const directory = await temporaryDirectory(t)
    const node = await startNodeProcess(t, directory, ['--drain-timeout=1m'])
    const { redis } = await readEndpointsJson(directory)
    node.kill(signal)
    const hang = setTimeout(HANG_TIMEOUT_MS, 'still running', { ref: false })
    assert.deepEqual(await Promise.race([node.exited, hang]), { code: 0, signal: null })
    assert.ok(!hasEndpoints(directory))
    assert.ok(!(await isListening(redis.port)))
  })
}

test('a second signal ends the process at once with code 130', async (t) => {
  const node = await startNodeProcess(t, await temporaryDirectory(t))
  node.kill('SIGTERM')
  node.kill('SIGINT')
  assert.deepEqual(await node.exited, { code: 130, signal: null })
})

test('a node that is stopped during startup exits with code 0', async (t) => {
  const directory = await temporaryDirectory(t)
  const node = startHoldfast(t, ['start', '--data-dir', directory, ...ANY_PORTS, '--stop-with-stdin'])
  node.endStandardInput()
  assert.deepEqual(await node.exited, { code: 0, signal: null })
  assert.ok(!hasEndpoints(directory))
})

test('with --stop-with-stdin, closing standard input stops the node cleanly', async (t) => {
  const directory = await temporaryDirectory(t)
  const node = await startNodeProcess(t, directory, ['--stop-with-stdin'])
  node.endStandardInput()
  assert.deepEqual(await node.exited, { code: 0, signal: null })
  assert.ok(!hasEndpoints(directory))
})

test('a node keeps its identity; each start increments the incarnation, even after kill -9', async (t) => {
  const directory = await temporaryDirectory(t)
  const ids = new Set<string>()
  for (const [start, signal] of (['SIGTERM', 'SIGKILL', 'SIGTERM'] as const).entries()) {
    const node = await startNodeProcess(t, directory)
    ids.add((await readEndpointsJson(directory)).nodeId)
    const identity = await readFile(join(directory, 'identity'), 'utf8')
    assert.match(identity, new RegExp(`"incarnation":${start + 1}}`))
    node.kill(signal)
    await node.exited
    assert.equal(hasEndpoints(directory), signal === 'SIGKILL')
  }
  assert.equal(ids.size, 1)
})

test('options are read from the environment, and the default data directory is ./holdfast-data', async (t) => {
  const cwd = await temporaryDirectory(t)
  const environment = { HOLDFAST_NODE_ID: 'from-environment', HOLDFAST_LOG_LEVEL: 'error' }
  const node = startHoldfast(t, ['start', ...ANY_PORTS], { cwd, environment })
  await node.waitForOutput(/ is serving: .*\n/)
  assert.equal((await readEndpointsJson(join(cwd, 'holdfast-data'))).nodeId, 'from-environment')
  assert.equal(node.err(), '')
})

test('the watchdog answers on its own port if one is configured', async (t) => {
  const node = await startNodeProcess(t, await temporaryDirectory(t), ['--livez-port', '0'])
  const watchdogLine = /"address":"([^"]+)","message":"the watchdog serves GET \/livez"/
  const address = watchdogLine.exec(await node.waitForOutput(watchdogLine, 'err'))?.[1]
  const response = await fetch(`http://${address}/livez`)
  assert.deepEqual([response.status, await response.json()], [200, { status: 'alive' }])
  node.kill('SIGTERM')
  assert.deepEqual(await node.exited, { code: 0, signal: null })
})

test('a repeated flag is reported in the JSON log', async (t) => {
  const node = await startNodeProcess(t, await temporaryDirectory(t), ['--node-id=a', '--node-id=b'])
  await waitFor('the warning', () => node.err().includes('--node-id is repeated'))
  assert.match(node.err(), /^\{.*--node-id is repeated/m)
})
