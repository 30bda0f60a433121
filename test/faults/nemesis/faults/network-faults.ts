/**
 * Network faults: links between nodes drop, delay, reorder or duplicate packets. Clients can reach every node, except
 * under `silent`.
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { SimRandom } from '../../../../sim/world/random.ts'
import type { NemesisWorld } from '../nemesis-world.ts'
import type { LinkConditions, PacketNetwork } from '../network/packet-network.ts'
import { type Fault, repeat } from './fault.ts'

const CLIENTS = 0
const DROP_ALL: LinkConditions = { drop: 1 }
const FLAP_MS_MIN = 50
const FLAP_MS_MAX = 600
const RESET_PAUSE_MS_MAX = 300

type Conditions = (from: number, to: number) => LinkConditions | null

function networkFault(
  name: string,
  run: (
    world: NemesisWorld,
    network: PacketNetwork,
    random: SimRandom,
    durationMs: number,
  ) => Promise<string>,
): Fault {
  return {
    name,
    family: 'network',
    needsNamespaces: true,
    run: async (world, random, durationMs) => {
      const { network } = world
      assert(network !== null)
      const targets = await run(world, network, random, durationMs)
      network.heal()
      return targets
    },
  }
}

function set(network: PacketNetwork, conditions: Conditions): void {
  for (const [from] of network.hosts.entries()) {
    for (const [to] of network.hosts.entries()) {
      const given = from === to ? null : conditions(from, to)
      if (given !== null) network.setLink(from, to, given)
    }
  }
}

/** Applies the conditions to every link between two nodes. */
function betweenNodes(conditions: LinkConditions): Conditions {
  return (from, to) => (from === CLIENTS || to === CLIENTS ? null : conditions)
}

async function pickNode(world: NemesisWorld, random: SimRandom, isLeader: boolean): Promise<number> {
  return world.networkIndex(isLeader ? await world.cluster.leader() : random.pick(world.cluster.nodes))
}

/** A fault around one node. `fails` selects which of its links drop all packets. */
function isolateNode(
  name: string,
  isLeader: boolean,
  fails: (isOutbound: boolean, isClientLink: boolean) => boolean,
): Fault {
  return networkFault(name, async (world, network, random, durationMs) => {
    const target = await pickNode(world, random, isLeader)
    set(network, (from, to) => {
      if (from !== target && to !== target) return null
      return fails(from === target, from === CLIENTS || to === CLIENTS) ? DROP_ALL : null
    })
    await sleep(durationMs)
    return `n${target}`
  })
}

/** Two nodes cannot reach each other, and the others can reach both. */
const bridge = networkFault('bridge', async (world, network, random, durationMs) => {
  const [left = 0, right = 0] = random.shuffle(world.cluster.nodes.map((node) => world.networkIndex(node)))
  set(network, (from, to) =>
    (from === left && to === right) || (from === right && to === left) ? DROP_ALL : null,
  )
  await sleep(durationMs)
  return `n${left}/n${right}`
})

/** Each node can send only to the next one. */
const ring = networkFault('ring', async (world, network, _random, durationMs) => {
  const count = world.cluster.nodes.length
  set(network, (from, to) =>
    from === CLIENTS || to === CLIENTS || to === (from % count) + 1 ? null : DROP_ALL,
  )
  await sleep(durationMs)
  return 'all'
})

const flapping = networkFault('flapping', async (world, network, random, durationMs) => {
  const target = await pickNode(world, random, random.chance(0.6))
  await repeat(durationMs, async () => {
    set(network, (from, to) =>
      (from === target || to === target) && from !== CLIENTS && to !== CLIENTS ? DROP_ALL : null,
    )
    await sleep(random.between(FLAP_MS_MIN, FLAP_MS_MAX))
    network.heal()
    await sleep(random.between(FLAP_MS_MIN, FLAP_MS_MAX))
  })
  return `n${target}`
})

function onAllLinks(name: string, draw: (random: SimRandom) => LinkConditions): Fault {
  return networkFault(name, async (_world, network, random, durationMs) => {
    const conditions = draw(random)
    set(network, betweenNodes(conditions))
    await sleep(durationMs)
    return JSON.stringify(conditions)
  })
}

const reset = networkFault('reset', async (world, network, random, durationMs) => {
  const indexes = [CLIENTS, ...world.cluster.nodes.map((node) => world.networkIndex(node))]
  let resets = 0
  await repeat(durationMs, async () => {
    const [from = 0, to = 0] = random.shuffle([...indexes])
    await network.reset(from, to)
    resets += 1
    await sleep(random.next() * RESET_PAUSE_MS_MAX)
  })
  return `${resets} pairs`
})

export const NETWORK_FAULTS: readonly Fault[] = [
  isolateNode('isolate-leader', true, (_isOutbound, isClientLink) => !isClientLink),
  isolateNode('partition', false, (_isOutbound, isClientLink) => !isClientLink),
  isolateNode('deaf-leader', true, (isOutbound, isClientLink) => !isOutbound && !isClientLink),
  isolateNode('mute-leader', true, (isOutbound, isClientLink) => isOutbound && !isClientLink),
  isolateNode('silent', true, () => true),
  bridge,
  ring,
  flapping,
  onAllLinks('slow', (random) => ({ delayMs: random.between(5, 60), jitterMs: random.between(0, 10) })),
  onAllLinks('lossy', (random) => ({ drop: random.between(1, 20) / 100 })),
  onAllLinks('jumbled', (random) => ({
    duplicate: random.between(1, 30) / 100,
    jitterMs: random.between(1, 25),
  })),
  reset,
]
