/** Process faults: kills, clean stops and power loss of one node or of all, and pauses with SIGSTOP. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { SimRandom } from '../../../../sim/world/random.ts'
import type { NemesisWorld } from '../nemesis-world.ts'
import type { NodeProcess } from '../node-process.ts'
import { type Fault, onOneNode, repeat } from './fault.ts'

type StopNode = (world: NemesisWorld, node: NodeProcess, random: SimRandom) => Promise<void>

const kill: StopNode = (world, node) => world.kill(node)
const losePower: StopNode = (world, node, random) => world.losePower(node, random)
const terminate: StopNode = (world, node) => world.terminate(node)

const LOOP_LIFE_MS_MIN = 30
const LOOP_LIFE_MS_MAX = 900
const FLICKER_MS_MIN = 30
const FLICKER_MS_MAX = 400

function restartOne(name: string, stopNode: StopNode): Fault {
  return {
    name,
    family: 'process',
    needsNamespaces: false,
    run: (world, random, durationMs) =>
      onOneNode(world, random, async (node) => {
        await stopNode(world, node, random)
        await sleep(random.next() * durationMs)
        world.start(node)
      }),
  }
}

function restartAll(name: string, stopNode: StopNode): Fault {
  return {
    name,
    family: 'process',
    needsNamespaces: false,
    run: async (world, random, durationMs) => {
      const nodes = world.claimAll()
      await Promise.all(nodes.map((node) => stopNode(world, node, random)))
      await sleep((random.next() * durationMs) / 4)
      for (const node of random.shuffle([...nodes])) {
        await sleep((random.next() * durationMs) / 8)
        world.start(node)
      }
      for (const node of nodes) world.release(node)
      return nodes.map((node) => node.id).join(' ')
    },
  }
}

/** Repeatedly kills a node during its startup. */
const restartLoop: Fault = {
  name: 'loop',
  family: 'process',
  needsNamespaces: false,
  run: (world, random, durationMs) =>
    onOneNode(world, random, async (node) => {
      await world.kill(node)
      await repeat(durationMs, async () => {
        world.start(node)
        await sleep(random.between(LOOP_LIFE_MS_MIN, LOOP_LIFE_MS_MAX))
        if (node.isRunning) await (random.chance(0.5) ? kill : losePower)(world, node, random)
      })
      world.start(node)
    }),
}

const stop: Fault = {
  name: 'stop',
  family: 'process',
  needsNamespaces: false,
  run: (world, random, durationMs) =>
    onOneNode(world, random, async (node) => {
      node.signal('SIGSTOP')
      await sleep(durationMs)
      node.signal('SIGCONT')
    }),
}

/** Repeated short pauses, often too short for failure detection. */
const flicker: Fault = {
  name: 'flicker',
  family: 'process',
  needsNamespaces: false,
  run: (world, random, durationMs) =>
    onOneNode(world, random, (node) =>
      repeat(durationMs, async () => {
        node.signal('SIGSTOP')
        await sleep(random.between(FLICKER_MS_MIN, FLICKER_MS_MAX))
        node.signal('SIGCONT')
        await sleep(random.between(FLICKER_MS_MIN, FLICKER_MS_MAX))
      }),
    ),
}

export const PROCESS_FAULTS: readonly Fault[] = [
  restartOne('kill', kill),
  restartOne('cut', losePower),
  restartOne('term', terminate),
  restartAll('kill-all', kill),
  restartAll('cut-all', losePower),
  restartLoop,
  stop,
  flicker,
]
