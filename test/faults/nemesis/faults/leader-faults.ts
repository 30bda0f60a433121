/**
 * The loss of the data group's leader. Each fault lasts until every writer has resumed on the other nodes, so it checks
 * that they take over, and cannot be combined with another fault.
 */
import type { SimRandom } from '../../../../sim/world/random.ts'
import { freeze } from '../freeze.ts'
import type { NemesisWorld } from '../nemesis-world.ts'
import type { NodeProcess } from '../node-process.ts'
import type { PauseMeter, WriterOptions } from '../pause-meter.ts'
import { connectResp } from '../resp-connection.ts'
import type { Fault } from './fault.ts'

type Scene = {
  readonly world: NemesisWorld
  readonly leader: NodeProcess
  readonly random: SimRandom
  readonly writers: PauseMeter
}

const FROZEN_MS = 3_000
const CALL_MS_MAX = 1_000
const PATIENT_CALL_MS_MAX = 20_000

function onLeader(name: string, run: (scene: Scene) => Promise<void>): Fault {
  return {
    name,
    family: 'leader',
    needsNamespaces: false,
    run: async (world, random, _durationMs, writers) => {
      await writers.untilAllWrite()
      const leader = await world.cluster.leader()
      await run({ world, leader, random, writers })
      await world.untilStarted()
      await world.cluster.untilSettled()
      return leader.id
    },
  }
}

async function restartAfterFailover({ world, leader, writers }: Scene): Promise<void> {
  // A single node has no successor.
  if (world.cluster.nodes.length > 1) await writers.untilAllWrite()
  world.start(leader)
}

const kill = onLeader('leader-kill', async (scene) => {
  await scene.world.kill(scene.leader)
  await restartAfterFailover(scene)
})

export const LEADER_CUT: Fault = onLeader('leader-cut', async (scene) => {
  await scene.world.losePower(scene.leader, scene.random)
  await restartAfterFailover(scene)
})

export const LEADER_TERM: Fault = onLeader('leader-term', async (scene) => {
  const { world, leader, writers } = scene
  const newFailures = writers.watchClientsOfOthers(world.cluster.nodes.indexOf(leader))
  await world.terminate(leader)
  await restartAfterFailover(scene)
  if (newFailures() > 0)
    world.findings.push(`${newFailures()} calls to other nodes failed while ${leader.id} stopped gracefully`)
})

export const LEADER_FREEZE: Fault = onLeader('leader-freeze', async ({ world, leader, writers }) => {
  const frozen = await freeze(world.cluster, leader, FROZEN_MS)
  await writers.untilAllWrite()
  world.findings.push(...(await frozen.thaw()))
})

export const LEADER_FAULTS: readonly Fault[] = [kill, LEADER_CUT, LEADER_TERM, LEADER_FREEZE]

/** These faults get more writes in flight than others. An exit closes the connections, so only a freeze needs a short timeout. */
export function writerOptionsFor(faults: readonly Fault[]): WriterOptions {
  const isLeaderOnly = faults.every(({ family }) => family === 'leader')
  return {
    clientsPerNode: isLeaderOnly ? 3 : 1,
    connect: connectResp,
    callMsMax: isLeaderOnly && !faults.includes(LEADER_FREEZE) ? PATIENT_CALL_MS_MAX : CALL_MS_MAX,
  }
}
