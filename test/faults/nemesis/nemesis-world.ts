/**
 * The target of the faults: a cluster of real processes, their network and their disks. It tracks which nodes may be
 * down, and reports an unexpected exit as a finding.
 */
import assert from 'node:assert/strict'
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { cp, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { SimRandom } from '../../../sim/world/random.ts'
import { type NodeDiskFaults, prepareNodeDisk } from './disk/node-disk-faults.ts'
import { type PacketNetwork, startPacketNetwork } from './network/packet-network.ts'
import { unmountAtExit } from './network/private-namespaces.ts'
import type { Exit, NodeProcess } from './node-process.ts'
import { type RealCluster, startCluster } from './real-cluster.ts'

export type WorldOptions = {
  readonly nodes: number
  readonly seed: number
  /** Whether to use namespaces and small disks. Requires `rerunInNamespaces`. */
  readonly usesNamespaces: boolean
  readonly ignoresFsync: boolean
  /** The delay of every sync once the cluster has formed, also between faults. */
  readonly syncDelayMs?: number
  /** Further flags of every node. */
  readonly flags?: readonly string[]
}

/** A startup failure caused by the host's disk, memory or file descriptors. */
const DISK_STARTUP_ERROR = /can't start: 2\d{3} /
const LOG_LINES_SHOWN = 12
/** Probabilities that an unsynced sector survives power loss. */
const KEEP_CHANCES = [null, 0.5, 0.9] as const

export class NemesisWorld {
  readonly cluster: RealCluster
  readonly network: PacketNetwork | null
  readonly findings: string[] = []
  /** The number of power losses that undid unsynced changes. */
  powerLosses = 0
  readonly #options: WorldOptions
  readonly #directory: string
  readonly #disks: ReadonlyMap<string, NodeDiskFaults>
  readonly #expectedExits = new Set<NodeProcess>()
  readonly #claimed = new Set<NodeProcess>()
  readonly #starting = new Set<Promise<void>>()

  constructor(
    options: WorldOptions,
    directory: string,
    cluster: RealCluster,
    network: PacketNetwork | null,
    disks: ReadonlyMap<string, NodeDiskFaults>,
  ) {
    this.#options = options
    this.#directory = directory
    this.cluster = cluster
    this.network = network
    this.#disks = disks
    for (const node of cluster.nodes) this.#watch(node)
    this.heal()
  }

  disk(node: NodeProcess): NodeDiskFaults {
    return this.#disks.get(node.id) ?? assert.fail(`${node.id} has no disk`)
  }

  /** The node's index in the network. The clients have index 0. */
  networkIndex(node: NodeProcess): number {
    return this.cluster.nodes.indexOf(node) + 1
  }

  /** Reserves a node, often the leader. No other fault gets that node until it is released. */
  async claim(random: SimRandom): Promise<NodeProcess | null> {
    const free = this.cluster.nodes.filter((node) => !this.#claimed.has(node))
    if (free.length === 0) return null
    const wantsLeader = random.chance(0.6)
    const drawn = random.pick(free)
    const leader = wantsLeader && this.#claimed.size === 0 ? await this.cluster.leader() : drawn
    const node = this.#claimed.has(leader) ? drawn : leader
    this.#claimed.add(node)
    return node
  }

  /** Reserves all nodes that no other fault has claimed. */
  claimAll(): readonly NodeProcess[] {
    const free = this.cluster.nodes.filter((node) => !this.#claimed.has(node))
    for (const node of free) this.#claimed.add(node)
    return free
  }

  release(node: NodeProcess): void {
    this.#claimed.delete(node)
  }

  async kill(node: NodeProcess): Promise<void> {
    this.#expectedExits.add(node)
    await node.kill()
  }

  /** Kills the node and discards unsynced writes, as power loss would. */
  async losePower(node: NodeProcess, random: SimRandom): Promise<void> {
    await this.kill(node)
    // The node has not written anything yet.
    if (this.disk(node).journalBytes === 0) return
    // A negative control must lose something.
    const chance = this.#options.ignoresFsync ? null : random.pick(KEEP_CHANCES)
    const report = this.disk(node).simulatePowerLoss(
      chance === null ? null : { chance, random: () => random.next() },
    )
    if (report.changesUndone + report.namesUndone > 0) this.powerLosses += 1
  }

  async terminate(node: NodeProcess): Promise<void> {
    this.#expectedExits.add(node)
    const exit = await node.terminate()
    if (exit.code !== 0)
      this.findings.push(`${node.id} did not shut down cleanly: ${describeExit(exit)}\n${tail(node)}`)
  }

  /** Starts the node in the background; `untilStarted` waits for it. */
  start(node: NodeProcess): void {
    this.#expectedExits.delete(node)
    const starting = node.start().catch((error: unknown) => {
      if (!this.#expectedExits.has(node)) this.findings.push(`${node.id} did not start: ${String(error)}`)
    })
    this.#watch(node)
    this.#starting.add(starting)
    void starting.then(() => this.#starting.delete(starting))
  }

  async untilStarted(): Promise<void> {
    while (this.#starting.size > 0) await Promise.all(this.#starting)
  }

  /** Removes all network and disk faults, and restarts the nodes that are down. */
  heal(): void {
    this.network?.heal()
    for (const node of this.cluster.nodes) {
      this.disk(node).fail({ syncDelayMs: this.#options.syncDelayMs ?? 0 })
      this.disk(node).free()
      if (!node.isRunning) this.start(node)
    }
  }

  /** Clears the undo journals between rounds, so that a long run does not fill the host's disk. */
  trim(): void {
    for (const disk of this.#disks.values()) disk.clearJournal()
  }

  memory(): ReadonlyMap<string, { readonly residentMib: number; readonly files: number }> {
    return new Map(
      this.cluster.nodes
        .filter((node) => node.isRunning)
        .map((node) => {
          const status = readFileSync(`/proc/${node.pid}/status`, 'utf8')
          const kib = Number(/VmRSS:\s+(\d+)/.exec(status)?.[1] ?? 0)
          return [
            node.id,
            { residentMib: Math.round(kib / 1024), files: readdirSync(`/proc/${node.pid}/fd`).length },
          ]
        }),
    )
  }

  /** Copies the nodes' data directories. */
  async copyDirectories(target: string): Promise<void> {
    for (const node of this.cluster.nodes)
      await cp(node.directory, join(target, node.id), { recursive: true })
  }

  /** Stops all processes and removes all files. Returns the directories that remain. */
  async destroy(): Promise<readonly string[]> {
    for (const node of this.cluster.nodes) this.#expectedExits.add(node)
    await this.cluster.stopAll()
    for (const disk of this.#disks.values()) await disk.remove()
    await this.network?.stop()
    await this.cluster.destroy()
    await rm(this.#directory, { recursive: true, force: true })
    return [this.#directory, this.cluster.directory].filter((path) => existsSync(path))
  }

  #watch(node: NodeProcess): void {
    void node.exited.then((exit) => {
      if (this.#expectedExits.has(node)) return
      // Not an unexpected exit: the node reported a disk fault that prevents its startup, and is restarted once the fault is
      // removed.
      if (exit.code === 1 && DISK_STARTUP_ERROR.test(node.log)) {
        this.#expectedExits.add(node)
        return
      }
      this.findings.push(`${node.id} exited unexpectedly: ${describeExit(exit)}\n${tail(node)}`)
    })
  }
}

export async function createWorld(options: WorldOptions): Promise<NemesisWorld> {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-nemesis-world-'))
  process.once('exit', () => rmSync(directory, { recursive: true, force: true }))
  if (options.usesNamespaces) unmountAtExit(tmpdir())
  const disks = new Map<string, NodeDiskFaults>()
  const network = options.usesNamespaces
    ? await startPacketNetwork(directory, options.nodes, options.seed)
    : null
  const cluster = await startCluster({
    nodes: options.nodes,
    flags: options.flags ?? [],
    prepareHome: async (id, networkIndex) => {
      const disk = await prepareNodeDisk(networkIndex, {
        isSmall: options.usesNamespaces,
        ignoresFsync: options.ignoresFsync,
      })
      disks.set(id, disk)
      return disk.directory
    },
    environment: (id) => disks.get(id)?.environment ?? {},
    ...(network === null
      ? {}
      : {
          hosts: network.hosts.slice(1),
          launcher: (id) => network.launcher(Number(id.slice(1))),
        }),
  })
  return new NemesisWorld(options, directory, cluster, network, disks)
}

function describeExit({ code, signal }: Exit): string {
  return signal ?? `code ${code}`
}

function tail(node: NodeProcess): string {
  return node.log.split('\n').slice(-LOG_LINES_SHOWN).join('\n')
}
