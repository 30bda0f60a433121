/**
 * Startup with missing, corrupt or outdated files in the data directory (docs/internals/formats/recovery.md).
 * The node recovers everything, waits for its peers, or refuses to start and says why. It never votes after
 * losing data, and never bootstraps a second cluster. Refusals are tested repeatedly, because a service
 * manager restarts the node.
 */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { RedisClient } from '../../../sim/cluster/redis-client.ts'
import { createSimCluster, formCluster, type SimCluster } from '../../../sim/cluster/sim-cluster.ts'
import { REDIS_PORT, type SimNode } from '../../../sim/cluster/sim-node.ts'
import { createSimDisk } from '../../../sim/disk/disk.ts'
import { segmentsOf, usedBytes } from '../../../sim/log/segment-files.ts'
import { missingAt, NumberedWriter } from '../../../sim/workloads/numbered-writer.ts'
import { createSimClock } from '../../../sim/world/clock.ts'
import { driveUntilSettled } from '../../../sim/world/drive.ts'
import { StorageError, toStorageError } from '../../../src/base/errors/errors.ts'
import { type GroupId, makeGroupId } from '../../../src/base/ids.ts'
import { decodeFrameHeader, decodeSegmentHeader, SECTOR_BYTES } from '../../../src/storage/log/log-format.ts'
import { openSharedLog } from '../../../src/storage/log/open-shared-log.ts'

const SEGMENT_BYTES = 16 * 1024
const SERVING_MS = 20_000
const DATA_GROUP = makeGroupId(1)
const REFUSALS = 3

type Formed = {
  readonly cluster: SimCluster
  readonly victim: SimNode
  readonly acknowledged: readonly number[]
}

type Forming = {
  readonly nodes: number
  readonly victim: number
  readonly writes: number
  /** Whether to write until the log has been compacted. */
  readonly compactsLog?: boolean
  readonly beforeCrash?: (victim: SimNode) => Promise<void>
}

/** A cluster that has accepted `writes` writes, and whose node `victim` has then crashed. */
async function formed(forming: Forming): Promise<Formed> {
  const { nodes, writes, compactsLog = false, beforeCrash = async () => {} } = forming
  const groupOptions = compactsLog ? { logBytesMax: 2_000, logKeepBytes: 500 } : {}
  const cluster = createSimCluster({
    seed: `lost files of ${nodes}`,
    nodes,
    node: { logSegmentBytes: SEGMENT_BYTES, groupOptions },
  })
  await formCluster(cluster)
  const victim = cluster.nodes[forming.victim]
  assert(victim !== undefined)
  const acknowledged = [...(await write(cluster, writes)).acknowledged]
  if (compactsLog) await cluster.runUntil('the WAL is compacted', () => firstIndex(victim) > 1, SERVING_MS)
  await driveUntilSettled(cluster.scheduler, () => beforeCrash(victim))
  victim.crash('reset', false)
  return { cluster, victim, acknowledged }
}

function firstIndex(node: SimNode): number {
  return node.replicas.find(({ group }) => group === DATA_GROUP)?.raft.status().firstIndex ?? 0
}

async function write(cluster: SimCluster, writes: number): Promise<NumberedWriter> {
  const hosts = cluster.nodes.filter((node) => node.isUp).map((node) => node.host)
  const writer = new NumberedWriter(cluster, 'writer', hosts)
  await cluster.runUntil('writes', () => writer.acknowledged.length >= writes, SERVING_MS)
  writer.stop()
  await driveUntilSettled(cluster.scheduler, () => writer.done)
  return writer
}

function logFiles(node: SimNode): readonly string[] {
  return node.disk.paths().filter((path) => path.startsWith('log/'))
}

function lose(node: SimNode, isLost: (path: string) => boolean): void {
  const lost = node.disk.paths().filter(isLost)
  assert(lost.length > 0, 'the files to delete must exist')
  for (const path of lost) node.disk.loseFile(path)
}

async function assertRefuses(
  { cluster, victim }: Formed,
  name: string,
  message: RegExp,
  isKept: (path: string) => boolean = () => true,
): Promise<void> {
  const before = victim.disk.paths().filter(isKept)
  for (let attempt = 1; attempt <= REFUSALS; attempt++) {
    victim.start()
    await cluster.runUntil(
      'a refusal',
      () => victim.startFailure !== null || victim.running !== null,
      SERVING_MS,
    )
    const failure = victim.startFailure
    assert(failure instanceof StorageError, `start ${attempt} after the loss: ${String(failure)}`)
    assert.equal(failure.name, name)
    assert.match(failure.message, message)
    assert(failure.hint.length > 0)
    if (name === 'logDamaged')
      assert(!failure.healsByItself, 'no peer repairs the WAL of a node that does not start')
    victim.crash('reset', false)
    for (const path of before) assert(victim.disk.paths().includes(path), `${path} was removed`)
  }
}

async function assertRecovers({ cluster, victim, acknowledged }: Formed): Promise<void> {
  victim.start()
  await cluster.runUntil(
    'the node serves',
    () => {
      if (victim.startFailure !== null) throw toStorageError(victim.startFailure)
      return victim.running !== null && victim.replicas.every(({ raft }) => !raft.isRepairing)
    },
    SERVING_MS,
  )
  const missing = await driveUntilSettled(cluster.scheduler, () =>
    missingAt(cluster, victim.host, acknowledged),
  )
  assert.deepEqual(missing, [], 'acknowledged writes are lost')
}

function isLog(path: string): boolean {
  return path.startsWith('log/')
}

describe('the identity file', () => {
  test('missing while the WAL and engines exist: the start is refused, with no bootstrap', async () => {
    const lost = await formed({ nodes: 1, victim: 0, writes: 5 })
    lose(lost.victim, (path) => path === 'identity')
    await assertRefuses(lost, 'fileMissing', /identity/)
    assert(!lost.victim.disk.paths().includes('identity'))
  })

  test('corrupt: the start is refused, and no file changes', async () => {
    const lost = await formed({ nodes: 1, victim: 0, writes: 5 })
    lost.victim.disk.flipBit('identity', 20, 3)
    await assertRefuses(lost, 'checksumMismatch', /identity/)
  })
})

/** Creates a new, empty WAL, as a binary that did not check for a missing one would. */
async function beginEmptyLog({ cluster, victim }: Formed): Promise<void> {
  const { scheduler } = cluster
  const clock = createSimClock(scheduler)
  const disk = createSimDisk({ random: cluster.random.fork('empty log') })
  const logger = cluster.log.logger('empty log')
  await driveUntilSettled(scheduler, async () => {
    const random = cluster.random.fork('empty log')
    const log = await openSharedLog({ disk: disk.disk(), clock, random, logger, segmentBytes: SEGMENT_BYTES })
    await log.close()
  })
  for (const path of disk.paths()) victim.disk.putFile(path, disk.bytes(path))
}

describe('a missing WAL', () => {
  for (const nodes of [1, 3]) {
    test(`on one node of ${nodes}: every start is refused`, async () => {
      const lost = await formed({ nodes, victim: nodes - 1, writes: 5 })
      lose(lost.victim, isLog)
      await assertRefuses(lost, 'logDamaged', /WAL is missing/)
      assert.deepEqual(logFiles(lost.victim), [], 'no new WAL is created')
    })
  }

  test('with the engines missing too: the start is still refused', async () => {
    const lost = await formed({ nodes: 3, victim: 2, writes: 5 })
    lose(lost.victim, isLog)
    lost.victim.loseEngines()
    await assertRefuses(lost, 'logDamaged', /WAL is missing/)
  })

  test('with only the preallocated segment left: every start is refused', async () => {
    for (const losesEngines of [false, true]) {
      const lost = await formed({ nodes: 3, victim: 2, writes: 5 })
      const segments = logFiles(lost.victim).filter((path) => path.endsWith('.segment'))
      assert(segments.length >= 2)
      lose(lost.victim, (path) => isLog(path) && path !== segments.at(-1))
      if (losesEngines) lost.victim.loseEngines()
      await assertRefuses(lost, 'logDamaged', /lost all records|WAL is missing/)
    }
  })

  test('replaced by a valid but empty WAL: the start is refused', async () => {
    const lost = await formed({ nodes: 3, victim: 2, writes: 5 })
    lose(lost.victim, isLog)
    await beginEmptyLog(lost)
    await assertRefuses(lost, 'logDamaged', /WAL is missing/)
  })

  test('with only quarantined and half-prepared segments left: the start is refused', async () => {
    const lost = await formed({
      nodes: 3,
      victim: 2,
      writes: 5,
      beforeCrash: async ({ disk }) => {
        await disk.disk().makeDirectory('log/evidence')
        for (const path of ['log/evidence/0000000001.segment', 'log/0000000099.preparing']) {
          await (await disk.disk().open(path, 'create')).close()
        }
      },
    })
    lose(lost.victim, (path) => /^log\/\d+\.segment$/.test(path))
    await assertRefuses(lost, 'logDamaged', /WAL is missing/)
  })
})

describe('missing engines', () => {
  for (const nodes of [1, 3]) {
    test(`on one node of ${nodes}, with a complete log: every entry is applied again`, async () => {
      const lost = await formed({ nodes, victim: nodes - 1, writes: 20 })
      lost.victim.loseEngines()
      await assertRecovers(lost)
    })
  }

  test('with a compacted log: the node does not vote until a peer has restored them', async () => {
    const lost = await formed({ nodes: 3, victim: 2, writes: 60, compactsLog: true })
    lost.victim.loseEngines()
    lost.victim.start()
    await lost.cluster.runUntil('a replica', () => lost.victim.replicas.some(isData), SERVING_MS)
    assert(lost.victim.replicas.find(isData)?.raft.isRepairing, 'it has lost what it acknowledged')
    lost.victim.crash('reset', true)
    await assertRecovers(lost)
    assert(firstIndex(lost.victim) > 1, 'from a snapshot')
  })

  test('with a compacted log on a single node: the start is refused, and nothing is deleted', async () => {
    const lost = await formed({ nodes: 1, victim: 0, writes: 60, compactsLog: true })
    lost.victim.loseEngines()
    await assertRefuses(lost, 'engineDamaged', /only one/, isLog)
  })
})

/** Corrupts a frame header in the middle of the first segment, so that the frame's groups are unknown. */
function flipFrameHeader({ victim }: Formed): void {
  const [first] = logFiles(victim).filter((path) => path.endsWith('.segment'))
  assert(first !== undefined)
  const bytes = victim.disk.bytes(first)
  const opening = decodeSegmentHeader(bytes.subarray(0, SECTOR_BYTES)) ?? assert.fail()
  const frames: number[] = []
  for (let at = SECTOR_BYTES; at < bytes.length; at += SECTOR_BYTES)
    if (decodeFrameHeader(bytes.subarray(at, at + SECTOR_BYTES), opening.identity) !== null) frames.push(at)
  victim.disk.flipBit(first, (frames[frames.length >> 1] ?? assert.fail()) + 30, 1)
}

describe('a corrupt WAL', () => {
  test('on one node of three: the node does not vote until its peers have repaired it', async () => {
    const lost = await formed({ nodes: 3, victim: 2, writes: 60 })
    flipFrameHeader(lost)
    lost.victim.start()
    await lost.cluster.runUntil('a replica', () => lost.victim.replicas.some(isData), SERVING_MS)
    assert(lost.victim.replicas.find(isData)?.raft.isRepairing)
    lost.victim.crash('reset', true)
    await assertRecovers(lost)
  })

  test('a misread header of a preallocated segment: the start is refused, and later succeeds', async () => {
    const lost = await formed({ nodes: 1, victim: 0, writes: 5 })
    const { disk } = lost.victim
    disk.setFaults(({ operation, offset, length }) => {
      const isHeader = operation === 'read' && offset === 0 && length === SECTOR_BYTES
      return isHeader ? { kind: 'misread', elsewhere: SECTOR_BYTES } : null
    })
    await assertRefuses(lost, 'checksumMismatch', /preallocated WAL segment/, isLog)
    disk.setFaults(null)
    await assertRecovers(lost)
  })

  test('entirely corrupted during an engine replacement: it is rewritten from memory (seed 549306)', async () => {
    const lost = await formed({
      nodes: 3,
      victim: 2,
      writes: 20,
      beforeCrash: async (node) => node.corruptEngines(1),
    })
    const { cluster, victim } = lost
    victim.start()
    await cluster.runUntil('its replicas are open', () => victim.replicas.length === 2, SERVING_MS)
    const used = segmentsOf(victim.disk).filter((path) => usedBytes(victim.disk, path) > SECTOR_BYTES)
    for (const path of used) {
      for (const sector of [0, 1]) victim.disk.zeroSector(path, sector)
    }
    const isHealthy = (): boolean =>
      !victim.hasCorruptEngines &&
      victim.running?.status().groups.every(({ local }) => local?.healthy) === true
    await cluster.runUntil('it recovers without a restart', isHealthy, SERVING_MS)
    victim.crash('reset', true)
    await assertRecovers(lost)
  })

  test('on a single node: nothing is served, at any start', async () => {
    const lost = await formed({ nodes: 1, victim: 0, writes: 60 })
    flipFrameHeader(lost)
    for (let attempt = 1; attempt <= REFUSALS; attempt++) {
      lost.victim.start()
      await lost.cluster.run(2_000)
      const data = lost.victim.replicas.find(isData)
      assert(data !== undefined, String(lost.victim.startFailure))
      assert(data.raft.isRepairing && data.raft.role === 'follower')
      lost.victim.crash('reset', attempt % 2 === 0)
    }
  })
})

for (const hasEngines of [true, false]) {
  test(`a corrupt WAL on a single node ${hasEngines ? 'with' : 'without'} a catalog fails requests immediately`, async () => {
    const lost = await formed({
      nodes: 1,
      victim: 0,
      writes: 60,
      beforeCrash: async (node) => node.running?.stop(),
    })
    const { cluster, victim } = lost
    flipFrameHeader(lost)
    if (!hasEngines) victim.loseEngines()
    victim.start()
    await cluster.run(1_000)
    const client = new RedisClient(cluster.network.attach('client', createSimClock(cluster.scheduler)))
    const replies: unknown[] = []
    void client.connect(victim.host, REDIS_PORT).then(async () => {
      replies.push(await client.call('GET', 'k'), await client.call('SET', 'k', 'v'))
    })
    await cluster.runUntil('both replies', () => replies.length === 2, 100)
    for (const reply of replies)
      assert.match(JSON.stringify(reply), /MISCONF 1005 .*is corrupt.*backup restore/)
  })
}

function isData({ group }: { readonly group: GroupId }): boolean {
  return group === DATA_GROUP
}
