/** Tests the node's response to each class of fault: a retry, an alert for the operator, or a repair from a healthy replica. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MilvusClient } from '../../../sim/cluster/milvus-client.ts'
import { type Scenario, startScenario } from '../../../sim/cluster/scenario.ts'
import type { SimNode } from '../../../sim/cluster/sim-node.ts'
import { SnapshotUser } from '../../../sim/workloads/snapshot-user.ts'
import { createSimClock } from '../../../sim/world/clock.ts'
import { explainCode } from '../../../src/base/errors/error-catalogue.ts'
import {
  APPLIED_KEY,
  decodeApplied,
  makeEngineKeys,
  metaEpochs,
} from '../../../src/replica/state/engine-records.ts'
import { renderMetrics } from '../../../src/server/common/metrics-text.ts'
import { startNode } from '../../../src/server/node/node.ts'
import type { RunningNode } from '../../../src/server/node/node-options.ts'
import { makeMachines } from '../../../src/server/routing/machines.ts'
import { createMemoryEngineStore } from '../../disk/memory-engine.ts'

const TIMING = { heartbeatMs: 200, electionTimeoutMs: 1_000 }
const OK = { kind: 'status', text: 'OK' }

const running = (node: SimNode): RunningNode => node.running ?? assert.fail(`${node.host} is down`)
const alertsOf = (node: SimNode): readonly string[] =>
  running(node)
    .status()
    .alerts.map(({ name }) => name)
const untilStorageIs = ({ cluster }: Scenario, node: SimNode, state: string): Promise<void> =>
  cluster.runUntil(`storage is ${state}`, () => node.running?.status().storage.state === state, 60_000)

test('a disk error is retried, then logged with an alert when retries run out, and RESUME clears it', async () => {
  const scenario = await startScenario({ seed: 1, nodes: 1, node: { ...TIMING, resumeAttemptsMax: 4 } })
  const [node] = scenario.cluster.nodes as [SimNode]
  const client = await scenario.client(node)
  const call = (...words: string[]) => scenario.settle(words.join(' '), client.call(...words))
  const breakDisk = async (): Promise<void> => {
    assert.deepEqual(await call('SET', 'k', 'acknowledged'), OK)
    node.disk.setFaults(({ operation }) =>
      operation === 'datasync' ? { kind: 'error', errno: 'EIO' } : null,
    )
    assert.match(JSON.stringify(await call('SET', 'other', 'v')), /outcomeUnknown/)
    await untilStorageIs(scenario, node, 'degraded')
  }
  await breakDisk()
  node.disk.setFaults(null)
  await untilStorageIs(scenario, node, 'healthy')
  assert.deepEqual(alertsOf(node), [])

  await breakDisk()
  await untilStorageIs(scenario, node, 'needs-operator')
  await scenario.cluster.run(5_000)
  assert.ok(alertsOf(node).includes('HoldfastStorageNeedsOperator'))
  assert.match(scenario.cluster.log.timeline(200), /alert: Storage recovery needs an operator/)
  const part =
    running(node)
      .health()
      .find(({ state }) => state === 'needs-operator') ?? assert.fail()
  assert.equal(explainCode(Number(part.code))?.name, part.name)
  assert.match(
    JSON.stringify(await call('SET', 'k', 'rejected')),
    new RegExp(`MISCONF ${part.code} ${part.name}`),
  )
  assert.equal((await call('RESUME')).kind, 'error')

  node.disk.setFaults(null)
  assert.deepEqual(await call('RESUME'), OK)
  await scenario.cluster.run(5_000)
  assert.ok(!alertsOf(node).includes('HoldfastStorageNeedsOperator'))
  assert.deepEqual(await call('GET', 'k'), { kind: 'bulk', text: 'acknowledged' })
})

test('a replica whose collection shard diverges raises a corruption alert and is rebuilt from its peers', async () => {
  const scenario = await startScenario({ seed: 1, nodes: 3, node: TIMING })
  const { nodes, scheduler, random } = scenario.cluster
  const victim = nodes[2] as SimNode
  let corruptsNextWrite = false
  const faultyMachines: typeof makeMachines = (...limits) => {
    const machines = makeMachines(...limits)
    const { machine } = machines.keys
    const execute: typeof machine.execute = (view, command, context) => {
      const result = machine.execute(view, command, context)
      if (!corruptsNextWrite || command.kind !== 'shard' || result.kind !== 'done') return result
      corruptsNextWrite = false
      const batch = result.writes.toSorted((a, b) => Number(b.value?.length) - Number(a.value?.length))[0]
      const writes = result.writes.map((write) =>
        write === batch ? { ...write, value: `${write.value?.slice(0, -1)}\x7f` } : write,
      )
      return { ...result, writes }
    }
    return {
      ...machines,
      of: (group) =>
        group === 0 ? machines.of(group) : { ...machines.of(group), machine: { ...machine, execute } },
    }
  }
  // Use plain engines, because the simulator's engines compare state digests and would fail the test at the divergence.
  const engines = createMemoryEngineStore({ random: random.fork('engines') })
  victim.crash('nothing', false)
  victim.start((world, options) => startNode({ ...world, engines, makeMachines: faultyMachines }, options))
  await untilStorageIs(scenario, victim, 'healthy')
  const clock = createSimClock(scheduler)
  const milvus = new MilvusClient(clock, random.fork('latency'), 5_000)
  const user = new SnapshotUser(
    { clock, milvus, nodes: nodes.slice(0, 2), onShard: () => {} },
    random.fork('user'),
    5_000,
  )
  await scenario.settle('create', user.createCollection(1))
  corruptsNextWrite = true
  await scenario.settle('insert', user.insert())
  await scenario.cluster.runUntil(
    'the alert',
    () => alertsOf(victim).includes('HoldfastDataCorruption'),
    30_000,
  )
  assert.match(renderMetrics(running(victim).metrics()), /holdfast_errors_total\{type="corruption".*iverge/)
  await untilStorageIs(scenario, victim, 'healthy')
  await scenario.settle('insert', user.insert())
  await scenario.cluster.run(5_000)
  const records = async (node: SimNode) => {
    await scenario.settle('stop', running(node).stop())
    const engine = await (node === victim ? engines : node.engines).open('group-1')
    // A rebuilt replica stores the same records under a later epoch.
    const { epochs } = decodeApplied((await engine.getMany([APPLIED_KEY]))[0] ?? assert.fail())
    const found = await engine.range({ ...metaEpochs(epochs.meta, epochs.meta + 1), limit: 1_000 })
    return found.map(({ key, value }) => [makeEngineKeys(epochs).machineKeyOf(key), value])
  }
  const [rebuilt, good] = [await records(victim), await records(nodes[0] as SimNode)]
  assert.ok(good.length > 0)
  assert.deepEqual(rebuilt, good)
})
