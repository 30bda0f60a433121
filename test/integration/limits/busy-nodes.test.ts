/** Real nodes under write load whose event loops stall in turn. `SOAK_ROUNDS` lengthens the run. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { askStatus } from '../../../src/cli-support/fetch-status.ts'
import { connectResp } from '../../faults/nemesis/resp-connection.ts'
import { count } from '../counting-clients.ts'
import {
  type EndpointsJson,
  type HoldfastProcess,
  readEndpointsJson,
  startNodeProcess,
  temporaryDirectory,
} from '../holdfast-process.ts'

const ROUNDS = Number(process.env['SOAK_ROUNDS'] ?? 1)
/** Long enough that a busy test host does not delay the keepalive thread beyond it. */
const ELECTION_TIMEOUT_MS = 500
const STALL_MS = 3 * ELECTION_TIMEOUT_MS
/** Longer than the delay before leader balancing starts. */
const SETTLE_MS = 4_000

test('CPU and garbage collection stalls of three election timeouts cause no election and no failed write', async (t) => {
  const directory = await temporaryDirectory(t)
  const environment = {
    NODE_OPTIONS: `--import ${import.meta.resolve('../stall-event-loop.ts')}`,
    STALL_MS: String(STALL_MS),
  }
  const nodes: (EndpointsJson & { readonly process: HoldfastProcess })[] = []
  for (const id of ['n1', 'n2', 'n3']) {
    const seed = nodes[0] === undefined ? [] : [`--join=127.0.0.1:${nodes[0].peer.port}`]
    const flags = [`--election-timeout=${ELECTION_TIMEOUT_MS}ms`, ...seed]
    const process = await startNodeProcess(t, join(directory, id), flags, { environment })
    nodes.push({ ...(await readEndpointsJson(join(directory, id))), process })
  }
  const [first = assert.fail()] = nodes
  const leadership = async (): Promise<string> => {
    const { groups } = (await askStatus({ address: first.http, who: 'n1' })).status
    return groups
      .map(({ term, leader, replicas }) => `${term} ${leader} ${replicas.map(({ role }) => role).join()}`)
      .join('; ')
  }
  let before = ''
  while (before !== (await leadership()) || before.includes('learner')) {
    before = await leadership()
    await sleep(SETTLE_MS)
  }
  const connection = await connectResp(first.redis)
  t.after(() => connection.close())
  let isFinished = false
  const counting = count(connection, ['a', 'b', 'c'], () => isFinished)
  for (let round = 1; round <= ROUNDS; round++) {
    for (const { process } of nodes) {
      process.kill('SIGUSR2')
      await process.waitForOutput(new RegExp(`(stall ended\\n){${round}}`))
      await sleep(ELECTION_TIMEOUT_MS)
    }
  }
  isFinished = true
  assert.ok((await counting) > 0)
  assert.equal(await leadership(), before)
})
