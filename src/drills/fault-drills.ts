/**
 * The script of each fault drill. Any system works again once a fault is gone, so a script requires the application to make
 * progress while the fault lasts, and repairs it only afterwards.
 */
import assert from 'node:assert/strict'
import { stat } from 'node:fs/promises'
import type { CommandContext } from '../cli-support/command-context.ts'
import { ApplicationLoad } from './application-load.ts'
import type { CallReport } from './callers.ts'
import {
  type ClusterOptions,
  DATA_GROUP,
  DrillCluster,
  type DrillNode,
  FAULTY_NODE,
  SLOW_SYNC_MS,
} from './drill-cluster.ts'
import type { FaultDrillFlags, FaultDrillName } from './drill-plan.ts'
import type { Rehearsal } from './rehearsal.ts'
import { type DrillResult, renderVerdict, runDrills } from './run-drill.ts'
import { CORRUPT_BYTES, flipBytes, listTableFiles, scrub } from './table-corruption.ts'

const CLOCK_ERROR_HOURS = 2
/** What a single fault should cost a call on an idle host. Only `--max-pause` fails a drill, because a slow host cannot meet this. */
const TARGET_PAUSE_MS = 500
const AT_THE_DISK = "injected at the node's disk interface"

export type FaultDrillResult = DrillResult & { readonly drill: FaultDrillName; readonly method: string }

type FaultDrill = Pick<ClusterOptions, 'relays'> & {
  readonly nodes: 1 | 3
  /** How the drill causes its fault. */
  readonly method: string
  /** `leader` leads the data group. */
  readonly run: (drill: Rehearsal, leader: DrillNode) => Promise<void>
}

const SCRIPTS: Readonly<Record<FaultDrillName, FaultDrill>> = {
  corruption: { nodes: 3, method: 'real bytes changed on disk', run: corruption },
  'full-disk': { nodes: 3, method: AT_THE_DISK, run: fullDisk },
  'slow-disk': { nodes: 3, method: AT_THE_DISK, run: slowDisk },
  'hung-disk': { nodes: 3, method: AT_THE_DISK, run: hungDisk },
  partition: { nodes: 3, method: 'real TCP relays between the nodes', relays: ['peers'], run: partition },
  'lost-connection': {
    nodes: 3,
    method: 'real TCP relays in front of the nodes',
    relays: ['clients'],
    run: lostConnection,
  },
  'wrong-clock': { nodes: 1, method: "injected at the node's clock interface", run: wrongClock },
  'dead-node': { nodes: 3, method: 'a real SIGKILL', run: deadNode },
}

/** Runs each drill on a temporary cluster of its own. */
export function runFaultDrills(
  names: readonly FaultDrillName[],
  flags: FaultDrillFlags,
  context: CommandContext,
): Promise<number> {
  return runDrills(flags, context, async (runner) => {
    for (const name of names) {
      const { nodes, method, relays = [], run } = SCRIPTS[name]
      const cluster = new DrillCluster(runner.interrupt, { program: FAULTY_NODE, relays })
      const load = new ApplicationLoad()
      const script = async (drill: Rehearsal): Promise<void> => {
        await load.start(cluster.url())
        await drill.expectProgress('before the fault')
        await run(drill, await cluster.leaderOf(DATA_GROUP))
        await drill.expect('calls and jobs to succeed after the repair', load.callers.expectRounds(2))
        await drill.expect('the last calls and jobs', load.callers.drain())
      }
      await cluster.use(() =>
        runner.run({
          title: `${name}: ${nodes === 1 ? 'one node' : 'three nodes'} under load (${method})`,
          fields: { drill: name, method },
          ...{ cluster, load, script },
          prepare: () => cluster.bootstrap(nodes, 0),
          render: (result, describeHost) =>
            renderVerdict(result) + (result.passed ? describeSlowCalls(result, describeHost) : ''),
        }),
      )
      if (names.length > 1) runner.print('')
    }
  })
}

/** Leaves out the wait for a job, which spans several calls. */
function describeSlowCalls({ pausesMs }: CallReport, describeHost: () => string | null): string {
  const slow = Object.keys(pausesMs).filter(
    (kind) => kind !== 'job' && (pausesMs[kind] ?? 0) > TARGET_PAUSE_MS,
  )
  if (slow.length === 0) return ''
  return `\nCalls above the target of ${TARGET_PAUSE_MS} ms: ${slow.join(', ')}. ${describeHost() ?? ''}`.trimEnd()
}

async function corruption(drill: Rehearsal, leader: DrillNode): Promise<void> {
  const { cluster } = drill
  // So little data is still in the engine's memory. A graceful restart flushes it to a table file.
  const node = drill.peerOf(leader)
  await cluster.stop(node, 'SIGTERM')
  await cluster.start(node)
  await drill.expectHealthy(node)
  await cluster.makeLeader(DATA_GROUP, node)
  await drill.expectProgress('before the fault')
  const file = await largestTableFile(node)

  await drill.begin(`${CORRUPT_BYTES} bytes flip in the leader's file ${file}`)
  await flipBytes(file)
  drill.note('repair', `SCRUB starts the daily check of ${node.id} early`)
  const finding = await scrub(cluster, node)
  assert(finding !== null, 'the scrub did not find the corruption')
  drill.note('error', `${node.id}: ${finding}`)
  await drill.expectHealthy(node)
  await drill.expectProgress('after the corruption')
  const remaining = await scrub(cluster, node)
  assert(remaining === null, `a second scrub still fails: ${remaining}`)
  drill.note('healed', 'a second scrub finds no corruption')
  await drill.expectAlert(node, 'HoldfastDataCorruption')
  await drill.askDoctor(node, /corrupt/i)
}

async function fullDisk(drill: Rehearsal, leader: DrillNode): Promise<void> {
  await drill.begin(`the disk of the leader ${leader.id} is full: every write fails with ENOSPC`)
  drill.cluster.inject(leader, { disk: 'full' })
  await drill.expectHandover(leader)
  await drill.expectProgress('while the disk is full')
  await drill.askDoctor(drill.peerOf(leader), /are free/)
  await repairDisk(drill, leader, 'the disk has space again')
}

async function slowDisk(drill: Rehearsal, leader: DrillNode): Promise<void> {
  await drill.begin(`every sync of the leader ${leader.id} takes ${SLOW_SYNC_MS} ms longer`)
  drill.cluster.inject(leader, { syncDelayMs: SLOW_SYNC_MS })
  await drill.expectHandover(leader)
  await drill.expectProgress('while the disk is slow')
  await drill.expectAlert(leader, 'HoldfastSlowDisk')
  await drill.askDoctor(drill.peerOf(leader), /HoldfastSlowDisk/)
  await repairDisk(drill, leader, 'the disk is fast again')
}

async function hungDisk(drill: Rehearsal, leader: DrillNode): Promise<void> {
  await drill.begin(`the disk of the leader ${leader.id} hangs: no write or sync returns`)
  drill.cluster.inject(leader, { disk: 'hung' })
  await drill.expectHandover(leader)
  await drill.expectProgress('while the disk hangs')
  await drill.expectAlert(leader, 'HoldfastSlowDisk')
  await drill.askDoctor(drill.peerOf(leader), /HoldfastSlowDisk/)
  await repairDisk(drill, leader, 'the disk responds again')
}

async function repairDisk(drill: Rehearsal, node: DrillNode, repair: string): Promise<void> {
  drill.note('repair', `${repair}; ${node.id} is not restarted`)
  drill.cluster.inject(node, {})
  await drill.expectHealthy(node)
}

async function partition(drill: Rehearsal, leader: DrillNode): Promise<void> {
  const { cluster } = drill
  await drill.begin(`the leader ${leader.id} is cut off from its peers, but clients still reach it`)
  for (const peer of cluster.nodes) if (peer !== leader) cluster.cutLink(leader, peer)
  await drill.expectHandover(leader)
  await drill.expectProgress('during the partition')
  await drill.askDoctor(drill.peerOf(leader), /not connected to .*, although both are running/)
  drill.note('repair', 'the links work again')
  cluster.restorePeerLinks()
  await drill.expectHealthy(leader)
}

async function lostConnection(drill: Rehearsal, leader: DrillNode): Promise<void> {
  await drill.begin("all of the application's connections go silent, as when a NAT forgets them")
  drill.cluster.silenceClients()
  await drill.expectProgress('on new connections')
  await drill.askDoctor(leader)
}

async function wrongClock(drill: Rehearsal, node: DrillNode): Promise<void> {
  await drill.begin(`the clock of ${node.id} jumps ${CLOCK_ERROR_HOURS} hours ahead`)
  drill.cluster.inject(node, { clockOffsetMs: CLOCK_ERROR_HOURS * 3_600_000 })
  await drill.expectProgress('while the clock is ahead')
  drill.note('repair', 'the clock is set back')
  drill.cluster.inject(node, {})
  await drill.expectProgress('after the clock was set back')
  await drill.expectAlert(node, 'HoldfastClockSetBack')
  await drill.askDoctor(node, /clock/)
  await drill.repair(node, 'cluster accept-clock')
  await drill.expectStatus(node, 'resolve its alert', ({ alerts }) =>
    alerts.every(({ name }) => name !== 'HoldfastClockSetBack'),
  )
  await drill.askDoctor(node)
}

async function deadNode(drill: Rehearsal, leader: DrillNode): Promise<void> {
  const { cluster } = drill
  const survivor = drill.peerOf(leader)
  await drill.begin(`the leader ${leader.id} is killed, and never returns`)
  await cluster.destroy(leader)
  await drill.expectHandover(leader)
  await drill.expectProgress('on two nodes')
  await drill.askDoctor(survivor, new RegExp(leader.id))
  const replacement = await cluster.addNode(false)
  drill.note('repair', `${replacement.id} starts with --join and an empty data directory`)
  await cluster.start(replacement)
  await drill.repair(survivor, `cluster remove-node ${leader.id}`)
  await drill.expectStatus(survivor, `report that ${leader.id} is removed`, ({ nodes }) =>
    nodes.every(({ id }) => id !== leader.id),
  )
  await drill.expectHealthy(replacement)
  await drill.askDoctor(survivor)
}

async function largestTableFile(node: DrillNode): Promise<string> {
  const files = await listTableFiles(node)
  const sizes = await Promise.all(files.map(async (file) => (await stat(file)).size))
  return files[sizes.indexOf(Math.max(...sizes))] ?? assert.fail(`${node.id} has no table file`)
}
