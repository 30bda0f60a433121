/**
 * The hosts of one Raft group and the network between them. It injects no faults itself: the driver sets up
 * loss, duplication, partitions and pauses (raft-nemesis.ts, raft-proofs.ts).
 */
import assert from 'node:assert/strict'
import type { ReplicaId } from '../../src/base/ids.ts'
import type { LogIndex } from '../../src/base/log-entry.ts'
import type { SimRandom } from '../world/random.ts'
import type { RaftChecker } from './raft-checker.ts'
import { createRaftChecker } from './raft-checker.ts'
import type { Checkpoint, HostOptions, Packet } from './raft-host.ts'
import { RaftHost } from './raft-host.ts'

/** The most packets in flight. Beyond it, the network drops a random one. */
const PACKETS_MAX = 300
const WAITING_TICKS_MAX = 2000
const QUIET_ROUNDS_MAX = 10_000

export type NetworkConditions = {
  readonly lossChance: number
  readonly duplicateChance: number
  readonly reorders: boolean
  /**
   * Packets or writes completed per action, which sets the speed of the network and disks relative to the
   * clocks.
   */
  readonly burst: number
}

export class RaftWorld {
  readonly random: SimRandom
  readonly checker: RaftChecker = createRaftChecker()
  readonly hosts: RaftHost[] = []
  readonly #conditions: NetworkConditions
  packets: Packet[] = []
  /**
   * Pairs (a, b) in which b restarted after disk corruption, and a has not yet connected to the new process.
   */
  readonly #unconnected = new Set<string>()
  /** Packets whose sending process has since died. */
  readonly #fromDeadProcess = new WeakSet<Packet>()
  /** Replicas on different sides cannot communicate. Null means no partition. */
  side: ReadonlyMap<ReplicaId, number> | null = null
  /** A paused process: its incoming packets wait, and its clock does not advance. */
  paused: ReplicaId | null = null
  /** A replica that can send but not receive. */
  deaf: ReplicaId | null = null
  /** The network no longer loses or duplicates packets. */
  isReliable = false
  grants = 0
  snapshots = 0
  crashes = 0
  repairs = 0
  trace = 0
  #nextContext = 0
  #nextPayload = 0

  constructor(random: SimRandom, conditions: NetworkConditions) {
    this.random = random
    this.#conditions = conditions
  }

  addHost(id: ReplicaId, bootstrapState: Checkpoint, options: HostOptions): void {
    const host = new RaftHost(id, bootstrapState, options, this.checker, {
      send: (packet) => this.#send(packet),
      granted: () => {
        this.grants++
      },
      applied: (_, entry) => {
        this.trace = (Math.imul(this.trace, 31) + entry.index * 7 + entry.term) | 0
      },
    })
    this.hosts.push(host)
    host.start()
  }

  get awake(): RaftHost[] {
    return this.hosts.filter((host) => host.isRunning && host.id !== this.paused)
  }

  /** The leader with the highest term; a deposed leader may still be in that role. */
  get leader(): RaftHost {
    const leaders = this.hosts.filter((host) => host.isRunning && host.raft.role === 'leader')
    const [latest] = leaders.sort((left, right) => right.raft.term - left.raft.term)
    assert(latest !== undefined, 'there is no leader')
    return latest
  }

  /** With probability 0.5, returns a replica that believes it is the leader, if there is one. Otherwise returns `host`. */
  leaderOr(host: RaftHost): RaftHost {
    const leaders = this.awake.filter((each) => each.raft.role === 'leader')
    return leaders.length > 0 && this.random.chance(0.5) ? this.random.pick(leaders) : host
  }

  persist(host: RaftHost): void {
    const wasCorrupt = host.isCorrupt
    host.persistOne()
    if (wasCorrupt && !host.isCorrupt) this.repairs++
  }

  persistSome(host: RaftHost): void {
    const count = Math.min(host.pendingWrites, this.random.between(1, this.#conditions.burst))
    for (let left = count; left > 0; left--) this.persist(host)
  }

  askRead(host: RaftHost): void {
    host.askRead(this.#nextContext++)
  }

  propose(host: RaftHost): void {
    const bytes = this.random.pick([0, 1, 10, 60])
    const payload = Buffer.alloc(bytes + 4)
    payload.writeUInt32LE(this.#nextPayload++)
    host.call((raft) => raft.propose(payload))
  }

  proposeAtLeaders(): void {
    for (const host of this.awake) if (host.raft.role === 'leader') this.propose(host)
  }

  setSides(side: ReadonlyMap<ReplicaId, number> | null): void {
    this.side = side
  }

  isolate(alone: RaftHost): void {
    this.setSides(new Map(this.hosts.map((host) => [host.id, Number(host === alone)])))
  }

  deliverSome(): void {
    const count = Math.min(this.packets.length, this.random.between(1, this.#conditions.burst))
    for (let left = count; left > 0 && this.packets.length > 0; left--) {
      const first = this.#conditions.reorders ? this.random.below(this.packets.length) : 0
      const at = this.packets.findIndex(
        (packet, place) => place >= first && receiverOf(packet) !== this.paused,
      )
      if (at !== -1) this.#deliverOne(at)
    }
  }

  /** Delivers all packets in flight to `host` before it processes any resulting work. */
  deliverAllTo(host: RaftHost): void {
    for (let left = this.packets.length; left > 0; left--) {
      const at = this.packets.findIndex((packet) => receiverOf(packet) === host.id)
      if (at === -1) return
      this.#deliverOne(at)
    }
  }

  persistAll(host: RaftHost): void {
    while (host.pendingWrites > 0) this.persist(host)
  }

  /**
   * Connections end with their process. Packets sent to it never reach its successor. Packets that it sent
   * can still arrive, but only at replicas that have not yet connected to the successor (`#connect`).
   */
  endConnections(host: RaftHost): void {
    this.#removePackets((packet) => receiverOf(packet) === host.id)
    for (const packet of this.packets) if (senderOf(packet) === host.id) this.#fromDeadProcess.add(packet)
    for (const other of this.hosts) if (other !== host) this.#unconnected.add(pairOf(other.id, host.id))
    if (this.random.chance(0.3)) for (const other of this.hosts) this.#connect(other, host.id)
  }

  /** Randomly connects `host` to the restarted replicas, which tells it that they have restarted. */
  connectSome(host: RaftHost): void {
    if (this.#unconnected.size > 0 && this.random.chance(0.3)) this.#connectAll(host)
  }

  #connectAll(host: RaftHost): void {
    for (const { id, isRunning } of this.hosts) if (isRunning) this.#connect(host, id)
  }

  /** `host` connects to the current process of `peer`. This precedes any message on that connection. */
  #connect(host: RaftHost, peer: ReplicaId): void {
    if (!this.#unconnected.delete(pairOf(host.id, peer))) return
    this.#removePackets(
      (packet) =>
        receiverOf(packet) === host.id && senderOf(packet) === peer && this.#fromDeadProcess.has(packet),
    )
    if (host.isRunning) host.call((raft) => raft.peerRestarted(peer))
  }

  #isUnconnected(packet: Packet): boolean {
    const [from, to] = [senderOf(packet), receiverOf(packet)]
    return (
      this.#unconnected.has(pairOf(from, to)) ||
      (this.#unconnected.has(pairOf(to, from)) && !this.#fromDeadProcess.has(packet))
    )
  }

  #removePackets(isHit: (packet: Packet) => boolean): void {
    const hit = this.packets.filter(isHit)
    this.packets = this.packets.filter((packet) => !isHit(packet))
    for (const packet of hit) this.#lose(packet)
  }

  /** Advances time and keeps proposing until `isDone`. Fails if that takes too long. */
  runUntil(what: string, isDone: () => boolean): void {
    for (let ticks = 0; ticks < WAITING_TICKS_MAX; ticks++) {
      this.runUntilQuiet()
      if (isDone()) return
      for (const host of this.awake) host.call((raft) => raft.tick())
      if (ticks % 10 === 0) this.proposeAtLeaders()
    }
    const states = this.awake.map((host) => JSON.stringify(host.raft.status()))
    assert.fail(`no progress after ${what}:\n${states.join('\n')}`)
  }

  runFor(ticks: number): void {
    for (let left = ticks; left > 0; left--) {
      for (const host of this.awake) host.call((raft) => raft.tick())
      this.runUntilQuiet()
    }
  }

  runUntilQuiet(): void {
    for (let rounds = 0; rounds < QUIET_ROUNDS_MAX; rounds++) if (!this.runRound()) return
    assert.fail('the replicas never become idle')
  }

  /** Delivers one packet, and lets every host finish its work. Returns false if there was nothing to do. */
  runRound(): boolean {
    let isBusy = this.packets.length > 0
    this.#deliverOne(0)
    for (const host of this.awake) {
      while (host.takeReady()) isBusy = true
      while (host.pendingWrites > 0) {
        this.persist(host)
        isBusy = true
      }
    }
    return isBusy
  }

  #send(packet: Packet): void {
    const { lossChance, duplicateChance } = this.#conditions
    if (packet.kind === 'snapshot') this.snapshots++
    if (this.isReliable) for (const host of this.hosts) this.#connectAll(host)
    if (this.#isUnconnected(packet)) return this.#lose(packet)
    if (!this.isReliable && this.random.chance(lossChance)) return this.#lose(packet)
    this.packets.push(packet)
    if (!this.isReliable && this.random.chance(duplicateChance)) this.packets.push(packet)
    if (this.packets.length > PACKETS_MAX && !this.isReliable) {
      const [lost] = this.packets.splice(this.random.below(this.packets.length), 1)
      this.#lose(lost as Packet)
    }
  }

  /** Drops a packet. If it is a snapshot, the sender is always notified of the failure. */
  #lose(packet: Packet): void {
    if (packet.kind === 'snapshot') this.#report(packet.from, packet.to, null)
  }

  #report(from: ReplicaId, to: ReplicaId, index: LogIndex | null): void {
    const sender = this.hosts.find((host) => host.id === from)
    if (sender?.isRunning === true) sender.raft.reportSnapshot(to, index)
  }

  #deliverOne(at: number): void {
    const [packet] = this.packets.splice(at, 1)
    if (packet === undefined) return
    const from = senderOf(packet)
    const to = receiverOf(packet)
    const receiver = this.hosts.find((host) => host.id === to)
    const isTruncated =
      to === this.deaf ||
      this.#isUnconnected(packet) ||
      (this.side !== null && this.side.get(from) !== this.side.get(to))
    if (receiver === undefined || !receiver.isRunning || isTruncated) return this.#lose(packet)
    receiver.deliver(packet)
    if (packet.kind === 'snapshot') this.#report(from, to, packet.checkpoint.position.index)
  }
}

function pairOf(left: ReplicaId, right: ReplicaId): string {
  return `${left} ${right}`
}

function senderOf(packet: Packet): ReplicaId {
  return packet.kind === 'message' ? packet.message.from : packet.from
}

function receiverOf(packet: Packet): ReplicaId {
  return packet.kind === 'message' ? packet.message.to : packet.to
}
