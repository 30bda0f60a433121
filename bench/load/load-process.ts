/** A load generator process. It runs its parent's tasks one at a time, returns their figures, and exits with its parent. */
import assert from 'node:assert/strict'
import { keysInTurn, type Requests, randomKeys } from '../../src/drills/bench/requests.ts'
import { createRespRequests, LOAD_TESTS, type RequestWords } from '../../src/drills/bench/resp-requests.ts'
import { startLoad } from '../../src/drills/bench/run-load.ts'
import { cpuMicroseconds, residentMib } from '../probes/process-usage.ts'
import { createEtcdRequests } from './etcd-requests.ts'
import type { LoadAnswer, LoadFigures, LoadTask } from './load-task.ts'

process.on('disconnect', () => process.exit(0))
process.on('message', (task: LoadTask) => {
  runTask(task).then(
    (figures) => answer({ kind: 'done', figures }),
    (error: unknown) => answer({ kind: 'failed', message: String(error) }),
  )
})

function answer(message: LoadAnswer): void {
  process.send?.(message)
}

async function runTask(task: LoadTask): Promise<LoadFigures> {
  const cpuUs = { begin: 0, end: 0 }
  const { host, port, clients, pipeline, extent, pids } = task
  const outcome = await startLoad({
    host,
    port,
    password: null,
    clients,
    pipeline,
    extent,
    makeRequests: requestFactory(task),
    atEdge: (edge) => {
      cpuUs[edge] = cpuMicroseconds(pids)
    },
  }).finished
  assert(outcome.requests > 0, 'no request completed during the measurement')
  const inMs = (microseconds: number): number => microseconds / 1_000
  return {
    requests: outcome.requests,
    requestsPerSecond: (outcome.requests / outcome.elapsedMs) * 1_000,
    p50Ms: inMs(outcome.latency.percentile(50)),
    p99Ms: inMs(outcome.latency.percentile(99)),
    maxMs: inMs(outcome.latency.max),
    cpuUsPerRequest: (cpuUs.end - cpuUs.begin) / outcome.requests,
    residentMib: residentMib(pids),
    ownLoad: outcome.ownLoad,
    errors: outcome.errors,
    firstError: outcome.firstError,
    absent: outcome.absent,
  }
}

function requestFactory(task: LoadTask): (client: number) => Requests {
  const { protocol, host, port, test, pipeline, valueBytes, keys, order, fence } = task
  const inTurn = keysInTurn(keys)
  return (client) => {
    const common = {
      pipeline,
      valueBytes,
      keys: order === 'inTurn' ? inTurn : randomKeys(keys, client + 1),
      seed: client,
    }
    if (protocol === 'redis') {
      const words: RequestWords = typeof test === 'string' ? LOAD_TESTS[test] : () => test
      return createRespRequests({ ...common, words, ...(fence === undefined ? {} : { fence }) })
    }
    assert(test === 'set' || test === 'get', 'the etcd load supports only put and range')
    const operation = test === 'set' ? 'put' : 'range'
    return createEtcdRequests({ ...common, operation, authority: `${host}:${port}` })
  }
}
