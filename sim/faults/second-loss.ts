/**
 * Further faults on a host while it repairs a data loss. A repair lasts only milliseconds, so random faults
 * rarely hit one. This fault causes a repair, waits for it, and prolongs it.
 *
 * The records written during the repair are corrupted, which exposes older ones. The process finds the
 * corruption when a failed write makes it reopen its WAL, or when a failed engine restarts a replica, in any
 * order.
 */
import type { SimNode } from '../cluster/sim-node.ts'
import { rotNewest } from './damage-log.ts'
import { failEngine, slowEngine } from './disk-faults.ts'
import type { Harm, Performers } from './harm.ts'

const UNHEARD_MS_MAX = 1_000
const LOOK_MS = 2
const LOOKS = 1_000
const BLOWS_MAX = 12

type Blow = (harm: Harm, node: SimNode, forMs: number) => void

export const SECOND_LOSS: Performers = {
  secondLoss: (harm) => {
    const { random, cluster, atlas } = harm
    const permitted = cluster.nodes.filter((node) => node.isUp && atlas.permits(node))
    if (permitted.length === 0) return false
    const node = random.pick(permitted)
    // Entries that a leader appends while it cannot send will be overwritten.
    const forMs = random.next() * UNHEARD_MS_MAX
    harm.note(node, 'is not heard before a loss')
    for (const { host } of cluster.nodes) if (host !== node.host) block(harm, node.host, host, forMs)
    harm.whileItLasts(forMs * random.next(), () => lose(harm, node))
    return true
  },
}

function lose(harm: Harm, node: SimNode): void {
  const { random, atlas } = harm
  if (!node.isUp || !atlas.permits(node)) return
  const downMs = harm.downMs()
  harm.crash(node, random.chance(0.5), downMs)
  atlas.hurt(node, true)
  if (random.chance(0.3)) {
    harm.note(node, 'loses its engines')
    node.loseEngines()
  } else harm.note(node, 'has damage in its log', { damage: rotNewest(node.disk, random) })
  const isRepairing = (): boolean => node.isUp && node.replicas.some(({ raft }) => raft.isRepairing)
  harm.whileItLasts(downMs, () => asSoonAs(harm, isRepairing, () => trouble(harm, node)))
}

/** Runs `run` once the condition holds, or never if it does not hold soon. */
function asSoonAs(harm: Harm, condition: () => boolean, run: () => void, looks = LOOKS): void {
  if (condition()) run()
  else if (looks > 0) harm.whileItLasts(LOOK_MS, () => asSoonAs(harm, condition, run, looks - 1))
}

function block(harm: Harm, from: string, to: string, forMs: number): void {
  harm.cluster.network.block(from, to)
  harm.whileItLasts(forMs, () => harm.cluster.network.unblock(from, to))
}

function trouble(harm: Harm, node: SimNode): void {
  const { random, cluster } = harm
  const spanMs = random.pick([20, 200, 1_000])
  // A replica that may have forgotten a vote must hear from every other voter, so blocking one prolongs the repair.
  const peer = random.pick(cluster.nodes.filter((other) => other !== node))
  harm.note(node, 'does not hear a peer amid its repair', { peer: peer.host })
  block(harm, peer.host, node.host, 2 * spanMs)
  if (random.chance(0.5)) fillEngine(harm, node, spanMs)
  for (let blows = random.between(2, BLOWS_MAX); blows > 0; blows--) {
    const blow = random.pick([rot, rot, failWrite, fillEngine, delayEngine])
    harm.whileItLasts(random.next() * spanMs, () => blow(harm, node, random.next() * spanMs))
  }
}

const rot: Blow = (harm, node) => {
  if (!harm.atlas.permits(node)) return
  harm.atlas.hurt(node, true)
  harm.note(node, 'has more damage in its log', { damage: rotNewest(node.disk, harm.random) })
}

const failWrite: Blow = (harm, node) => {
  harm.factsOf(node).isExcused = true
  harm.note(node, 'has a write that fails')
  const { disk } = node
  disk.setFaults(({ operation }) => {
    if (operation !== 'write') return null
    disk.setFaults(null)
    return { kind: 'error', errno: 'EIO' }
  })
}

const fillEngine: Blow = (harm, node, forMs) => {
  failEngine(harm, node, 'ENOSPC')
  harm.whileItLasts(forMs, () => {
    node.failEngine(null)
    // A restarting replica rereads the WAL, and then opens its engine.
    const isOpening = (): boolean => node.calls.latest.some((call) => call.startsWith('open group-'))
    asSoonAs(harm, isOpening, () => {
      for (const blow of [rot, failWrite, delayEngine]) if (harm.random.chance(0.7)) blow(harm, node, 1_000)
    })
  })
}

const delayEngine: Blow = (harm, node, forMs) => slowEngine(harm, node, forMs / 4, forMs)
