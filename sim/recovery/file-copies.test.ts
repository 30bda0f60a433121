/** Directed tests of the file copy on a small cluster: its crash points, what it must not inherit, and the checks that follow it. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Engine } from '../../src/env/engine.ts'
import type { EngineSpace } from '../../src/env/engine-space.ts'
import { readApplied } from '../../src/replica/lifecycle/open-group.ts'
import { dataEpochs, INHERITED_KEY } from '../../src/replica/state/engine-records.ts'
import { startNode } from '../../src/server/node/node.ts'
import type { NodeOptions } from '../../src/server/node/node-options.ts'
import { BALANCE_DEFAULTS } from '../../src/server/placement/balance/balance-options.ts'
import { compareEngines } from '../checkers/engine-records.ts'
import { checkDirectories } from '../checkers/leftovers.ts'
import { type Scenario, startScenarioOn } from '../cluster/scenario.ts'
import { connectScenarioClient } from '../cluster/scenario-client.ts'
import { createSimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode, SimProgram } from '../cluster/sim-node.ts'
import type { EngineCall } from '../disk/memory-engine.ts'
import { FILES_BEGUN as BEGUN, eventOf } from './recovery-world.ts'
import { awaitRedundancy } from './redundancy.ts'
import { TrafficMeter } from './traffic-meter.ts'

const KIB = 1024
const KEYS = 50
const VALUE = 'v'.repeat(2 * KIB)
const RECEIVED = 'received the files of a replica'
const VERIFIED = 'verified the state hash of a copied replica'
const MISMATCH = 'the state of a copied replica is corrupt'
const ERASED = 'erased the deleted values of a copied replica'

/** Three nodes, with data of four simulated tables in the only data group. The control group is too small for a file copy. */
class Lab {
  readonly scenario: Scenario
  readonly sender: SimNode
  readonly receiver: SimNode
  readonly third: SimNode
  readonly program: SimProgram
  /** By host. */
  readonly #dataEngines: ReadonlyMap<string, Engine>
  #sinceMs = 0

  static async start(options: Partial<NodeOptions> = {}, start: SimProgram = startNode): Promise<Lab> {
    const groupOptions = { logBytesMax: 8 * KIB, logKeepBytes: KIB, fileCopyBytesMin: KEYS * KIB }
    const node = { groupOptions, balance: { ...BALANCE_DEFAULTS, mode: 'off' }, ...options } as const
    const capacityBytes = (): number => 256 * KIB * KIB
    const dataEngines = new Map<string, Engine>()
    const program: SimProgram = (world, nodeOptions) => {
      const open = async (name: string): Promise<Engine> => {
        const engine = await world.engines.open(name)
        if (name === 'group-1') dataEngines.set(String(nodeOptions.nodeId), engine)
        return engine
      }
      return start({ ...world, engines: { ...world.engines, open } }, nodeOptions)
    }
    const cluster = createSimCluster({ seed: 1, nodes: 3, node, remembersFrames: false, capacityBytes })
    const lab = new Lab(await startScenarioOn(cluster, program), program, dataEngines)
    // After a FLUSHALL, the sender's epoch is the one that the receiver would use next.
    await lab.call('SET key0 old', 'FLUSHALL')
    await lab.load()
    return lab
  }

  constructor(scenario: Scenario, program: SimProgram, dataEngines: ReadonlyMap<string, Engine>) {
    this.scenario = scenario
    this.program = program
    this.#dataEngines = dataEngines
    const { nodes } = scenario.cluster
    const leader = nodes[0]?.running?.status().groups.find(({ gid }) => gid === 1)?.leader
    this.sender = nodes.find(({ host }) => host === leader) ?? assert.fail('the data group has no leader')
    ;[this.receiver, this.third] = scenario.cluster.nodes.filter((node) => node !== this.sender) as [
      SimNode,
      SimNode,
    ]
  }

  async call(...lines: readonly string[]): Promise<void> {
    const client = await connectScenarioClient(this.scenario, this.sender)
    assert.equal(await client.call(...lines), 'OK')
    client.redis.close()
  }

  async load(): Promise<void> {
    for (let key = 0; key < KEYS; key += 10)
      await this.call(...Array.from({ length: 10 }, (_, at) => `SET key${key + at} ${VALUE}`))
    // The sender must have measured its engine.
    await this.scenario.cluster.run(2_000)
  }

  /** Starts the receiver with an empty disk. `count` ignores earlier messages, and those of other groups. */
  wipeReceiver(): void {
    this.#sinceMs = this.scenario.cluster.scheduler.nowMs
    this.receiver.crash('reset', false)
    this.receiver.wipe([this.sender.peerAddress])
    this.receiver.start(this.program)
  }

  /** The sender's open engine, and the epoch of its data. */
  async senderState(): Promise<{ readonly engine: Engine; readonly data: number }> {
    const engine = this.#dataEngines.get(this.sender.host) as Engine
    const applied = await this.scenario.settle('a read', readApplied(engine))
    return { engine, data: applied?.epochs.data ?? assert.fail() }
  }

  count(message: string): number {
    const { lines } = this.scenario.cluster.log
    return lines.filter(
      (line) => line.timeMs >= this.#sinceMs && eventOf(line) === message && line.fields['group'] === 1,
    ).length
  }

  async until(message: string): Promise<void> {
    await this.scenario.cluster.runUntil(message, () => this.count(message) > 0, 60_000)
  }

  async untilRedundant(): Promise<void> {
    const { cluster } = this.scenario
    assert.deepEqual(await awaitRedundancy(cluster, cluster.nodes, 60_000), [])
  }

  async verify(): Promise<void> {
    await this.untilRedundant()
    await this.stopAndCompare()
  }

  /** Requires equal engines without leftovers or unfinished checks. */
  async stopAndCompare(): Promise<void> {
    const { cluster, settle } = this.scenario
    await cluster.run(5_000)
    cluster.network.partition(cluster.nodes.map(({ host }) => [host]))
    const applied = cluster.nodes.map(
      ({ running }) => running?.status().groups.find(({ gid }) => gid === 1)?.local?.applied,
    )
    assert.equal(new Set(applied).size, 1)
    await settle('the nodes stop', Promise.all(cluster.nodes.map(async ({ running }) => running?.stop())))
    await compareEngines(cluster)
    await checkDirectories(cluster)
    const engine = await this.receiver.engines.open('group-1')
    assert.deepEqual(await engine.getMany([INHERITED_KEY]), [null])
  }
}

test('a replica recovers from a power loss at any step of its file copy', async () => {
  const lab = await Lab.start()
  const { receiver, scenario } = lab
  // The power fails during the first such engine call after the message.
  const steps = [
    [BEGUN, 'receive incoming-1'],
    [BEGUN, 'append files'],
    [BEGUN, 'finish files'],
    [BEGUN, 'open incoming-1'],
    [RECEIVED, 'close'],
    [RECEIVED, 'destroy group-1'],
    [RECEIVED, 'rename incoming-1'],
    [RECEIVED, 'persist'],
    [VERIFIED, 'write'],
  ] as const
  for (const [after, step] of steps) {
    lab.wipeReceiver()
    await lab.until(after)
    const die = (call: string): void => {
      if (call.startsWith(`after ${step}`)) receiver.crash('reset', true)
      else receiver.crashAt({ family: 'engine', calls: 1, when: 'after', die })
    }
    die('')
    await scenario.cluster.runUntil(step, () => !receiver.isUp, 10_000)
    receiver.start()
    await lab.untilRedundant()
    const errors = scenario.cluster.log.lines.filter(
      ({ node, level }) => node === receiver.host && level === 'error',
    )
    assert.deepEqual(errors, [], step)
    assert.deepEqual(await receiver.engines.list(), ['group-0', 'group-1'], step)
  }
  await lab.verify()
})

test('a replica recovers from a disk error at any step of its file copy', async () => {
  const lab = await Lab.start()
  const steps: readonly [string, EngineCall][] = [
    [BEGUN, 'open'],
    [BEGUN, 'write'],
    [BEGUN, 'persist'],
    [RECEIVED, 'close'],
    [RECEIVED, 'destroy'],
    [RECEIVED, 'rename'],
    [RECEIVED, 'open'],
  ]
  for (const [after, call] of steps) {
    lab.wipeReceiver()
    await lab.until(after)
    const failedBefore = lab.receiver.failedEngineCalls
    lab.receiver.failEngine('EIO', new Set([call]))
    await lab.scenario.cluster.run(500)
    assert(lab.receiver.failedEngineCalls > failedBefore, `no ${call} failed after "${after}"`)
    lab.receiver.failEngine(null)
    await lab.untilRedundant()
  }
  await lab.verify()
})

test("a copied replica inherits neither the sender's inactive epochs nor its next one", async () => {
  const lab = await Lab.start()
  const { engine, data } = await lab.senderState()
  const staged = dataEpochs(data + 5, data + 6).from
  await lab.scenario.settle('a write', engine.write([{ kind: 'put', key: staged, value: 'staged' }]))
  lab.wipeReceiver()
  await lab.until(ERASED)
  await lab.scenario.settle('a write', engine.write([{ kind: 'delete', key: staged }]))
  await lab.call('FLUSHALL', 'SET key1 new')
  await lab.verify()
})

test('a copied state that does not match its hash is repaired, also after a restart', async () => {
  // The simulator's own comparison of the replicas would end the run.
  const lab = await Lab.start({}, ({ makeRaft: _checked, ...world }, options) => startNode(world, options))
  const { settle, cluster } = lab.scenario
  const { engine, data } = await lab.senderState()
  const records = await settle('a read', engine.range({ ...dataEpochs(data, data + 1), limit: 1 }))
  const write = (letters: string): Promise<void> =>
    settle(
      'a write',
      engine.write(
        records.map(({ key, value }) => ({ kind: 'put', key, value: value.replace('vvv', letters) })),
      ),
    )
  await write('www')
  lab.wipeReceiver()
  await lab.until(RECEIVED)
  await write('vvv')
  await lab.until('installed a snapshot')
  lab.receiver.crash('reset', true)
  assert.equal(lab.count(MISMATCH), 0)
  lab.receiver.start(lab.program)
  await lab.until('rebuilt a corrupt engine from the leader')
  assert.deepEqual([lab.count(MISMATCH), lab.count(VERIFIED)], [1, 0])
  await cluster.run(1_000)
  await lab.stopAndCompare()
})

test('after the loss of its sender, a replica is not sent the records in its files again', async () => {
  const lab = await Lab.start({ copyRate: 100 * KIB })
  const { cluster } = lab.scenario
  lab.wipeReceiver()
  await lab.until(BEGUN)
  const doneBytes = (): number => lab.receiver.running?.status().recoveries?.[0]?.doneBytes ?? 0
  while (doneBytes() < 70 * KIB) await cluster.run(10)
  lab.sender.crash('reset', false)
  const traffic = new TrafficMeter(cluster)
  lab.sender.start()
  await lab.until('installed a snapshot')
  assert.equal(lab.count(RECEIVED), 0)
  assert(traffic.receivedBy(lab.receiver) < 0.75 * KEYS * VALUE.length)
  await lab.verify()
})

test('a compaction on the restarted sender and a stalled receiver cost no records that have arrived', async () => {
  const lab = await Lab.start({ copyRate: 100 * KIB })
  const { cluster, settle } = lab.scenario
  lab.wipeReceiver()
  await lab.until(BEGUN)
  const doneBytes = (): number => lab.receiver.running?.status().recoveries?.[0]?.doneBytes ?? 0
  while (doneBytes() < 0.75 * KEYS * VALUE.length) await cluster.run(10)
  lab.sender.crash('reset', false)
  lab.receiver.clock?.freeze()
  const traffic = new TrafficMeter(cluster)
  const spaces: (EngineSpace | undefined)[] = []
  lab.sender.start((world, options) => {
    spaces.push(world.engineSpace)
    return lab.program(world, options)
  })
  await cluster.runUntil('the sender restarts', () => lab.sender.running !== null, 30_000)
  const compaction = spaces[0]?.compact('group-1', 256 * KIB * KIB, true) ?? assert.fail()
  assert.equal(await settle('a compaction', compaction), 'compacted')
  await cluster.run(8_000)
  lab.receiver.clock?.thaw()
  await lab.until('installed a snapshot')
  assert.equal(lab.count(RECEIVED), 0)
  assert(
    traffic.receivedBy(lab.receiver) < 0.75 * KEYS * VALUE.length,
    `${traffic.receivedBy(lab.receiver)} bytes`,
  )
  await lab.verify()
})

test('a receiver whose own engine turns out to be corrupt is repaired without waiting for its file copy', async () => {
  const lab = await Lab.start({ copyRate: 10 * KIB, scrubIntervalMs: 1_000 })
  lab.wipeReceiver()
  await lab.until(BEGUN)
  lab.receiver.corruptEngines(1)
  await lab.until('rebuilt a corrupt engine from the leader')
  await lab.verify()
})

test('status shows the progress of a file copy, and its files are deleted an hour after its sender is gone', async () => {
  const lab = await Lab.start({ copyRate: 10 * KIB, heartbeatMs: 500, electionTimeoutMs: 2_500 })
  const { cluster } = lab.scenario
  lab.wipeReceiver()
  await lab.until(BEGUN)
  await cluster.run(5_000)
  const [report] = lab.receiver.running?.status().recoveries ?? []
  assert.deepEqual([report?.phase, report?.isFileCopy, report?.source], ['copy', true, lab.sender.host])
  assert(report !== undefined && report.doneBytes > 0 && (report.remainingBytes ?? 0) > 0)
  for (const node of [lab.sender, lab.third]) node.crash('reset', false)
  await cluster.run(59 * 60_000)
  assert((await lab.receiver.engines.list()).includes('incoming-1'))
  await cluster.run(2 * 60_000)
  assert(!(await lab.receiver.engines.list()).includes('incoming-1'))
})
