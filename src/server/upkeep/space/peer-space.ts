/**
 * Coordinates the members of a group when their disks fill at different times (docs/operations/disk-space.md). A follower
 * stores whatever its leader accepts, so a local budget alone would not protect it.
 *
 * A node whose disk is full sends a report to its peers, and each replies with its own. It keeps reporting until a
 * snapshot of each of its groups would fit.
 *
 * Failure model: reports are advisory and expire. They only reject or delay writes, so a lost or stale one is safe.
 */

import { type ByteReader, MalformedBytes } from '../../../base/byte-reader.ts'
import type { ByteWriter } from '../../../base/byte-writer.ts'
import { type StorageError, storageError } from '../../../base/errors/errors.ts'
import { CONTROL_GROUP, type GroupId, type ReplicaId } from '../../../base/ids.ts'
import { readGroupId } from '../../../base/read-group-id.ts'
import type { Clock } from '../../../env/clock.ts'
import { allMembers, type Membership } from '../../../raft/membership.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import { groupEngineName } from '../../../replica/lifecycle/open-group.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import type { Transport } from '../../../replica/transport/transport.ts'
import type { DiskBudget } from './disk-budget.ts'

const REPORT_TTL_MS = 5_000
/** `exhausted`: full, and the slack of the budget is used up as well. Part of the wire format. */
const Level = { available: 0, full: 1, exhausted: 2 } as const

type ReplicaReport = {
  readonly dataBytes: number
  readonly isPaused: boolean
  readonly acceptsSnapshot: boolean
}

type Report = {
  readonly level: number
  readonly replicas: ReadonlyMap<GroupId, ReplicaReport>
  readonly expiresMs: number
}

export type PeerSpaceSources = {
  readonly clock: Clock
  readonly transport: Transport
  readonly budget: Pick<DiskBudget, 'latest' | 'shortage'>
  readonly groups: () => readonly AnyGroup[]
}

export class PeerSpace {
  readonly #sources: PeerSpaceSources
  readonly #reports = new Map<ReplicaId, Report>()
  /** When the unanswered request to a peer was sent. */
  readonly #askedMs = new Map<ReplicaId, number>()
  readonly #quorumShortages = new Map<GroupId, StorageError>()
  readonly #paused = new Set<GroupId>()
  #sentLevel: number = Level.available

  constructor(sources: PeerSpaceSources) {
    this.#sources = sources
    sources.transport.handle(RequestKind.diskSpace, (from, body, respond) => {
      if (from === null) return respond(null)
      this.#receive(from, body)
      respond((writer) => this.#writeReport(writer))
    })
  }

  /** Whether the disk of this node or of any peer is full. */
  get isAnyFull(): boolean {
    return (
      this.#level > Level.available ||
      [...this.#reports.values()].some(({ level }) => level > Level.available)
    )
  }

  /** The groups in which no majority has space. */
  get quorumShortages(): ReadonlyMap<GroupId, StorageError> {
    return this.#quorumShortages
  }

  /** The groups whose local replica takes no entries. */
  get paused(): ReadonlySet<GroupId> {
    return this.#paused
  }

  /** The state of the peer's replica of the group, as the peer last reported it. */
  replicaOf(group: GroupId, peer: ReplicaId): ReplicaReport | undefined {
    return this.#reports.get(peer)?.replicas.get(group)
  }

  isFull(peer: ReplicaId): boolean {
    return (this.#reports.get(peer)?.level ?? Level.available) > Level.available
  }

  /**
   * Whether a Raft snapshot of the group fits on this disk. It is staged beside the old state, and the compaction that
   * removes the old state may copy it once more.
   */
  acceptsSnapshot(group: AnyGroup): boolean {
    if (group.id === CONTROL_GROUP) return true
    if (this.#level !== Level.available) return 2 * this.#leaderBytes(group) <= this.#freeBytes
    // The shortage has ended, but the group may have outgrown this disk while its replica was paused.
    const { latest } = this.#sources.budget
    const peers = [...this.#reports.values()].flatMap(({ replicas }) => replicas.get(group.id) ?? [])
    return (
      latest === null ||
      peers.every((peer) => peer.isPaused || peer.dataBytes + latest.slackBytes <= this.#freeBytes)
    )
  }

  /** Call after every measurement. */
  update(): void {
    const { clock, transport, groups } = this.#sources
    const nowMs = clock.monotonicMs()
    for (const [peer, { expiresMs }] of this.#reports) if (expiresMs <= nowMs) this.#reports.delete(peer)
    this.#decide()
    const hasChanged = this.#level !== this.#sentLevel
    const hasSpace = this.#level === Level.available && groups().every((group) => this.acceptsSnapshot(group))
    if (!hasChanged && hasSpace) return
    this.#sentLevel = this.#level
    const peers = groups().flatMap((group) =>
      allMembers(membershipOf(group)).filter((id) => id !== group.raft.id),
    )
    for (const peer of new Set(peers)) {
      const isWaiting = nowMs - (this.#askedMs.get(peer) ?? Number.NEGATIVE_INFINITY) < REPORT_TTL_MS
      if (isWaiting && !hasChanged) continue
      this.#askedMs.set(peer, nowMs)
      transport.request(
        RequestKind.diskSpace,
        peer,
        (writer) => this.#writeReport(writer),
        (body) => {
          this.#askedMs.delete(peer)
          if (body !== null) this.#receive(peer, body)
        },
      )
    }
  }

  get #level(): number {
    const { shortage, latest } = this.#sources.budget
    if (shortage === null || latest === null) return Level.available
    return latest.availableBytes < -latest.slackBytes ? Level.exhausted : Level.full
  }

  /** Includes the log history, which is deleted when space runs low. */
  get #freeBytes(): number {
    const { latest } = this.#sources.budget
    return latest === null ? 0 : latest.space.freeBytes + latest.evictableHistoryBytes
  }

  #decide(): void {
    this.#quorumShortages.clear()
    this.#paused.clear()
    if (!this.isAnyFull) return
    for (const group of this.#sources.groups()) {
      const { voters } = membershipOf(group)
      const levels = voters.flatMap((id) => {
        if (id === group.raft.id) return [this.#level]
        return this.#sources.transport.isConnected(id)
          ? [this.#reports.get(id)?.level ?? Level.available]
          : []
      })
      const full = levels.filter((level) => level > Level.available).length
      if (2 * (levels.length - full) > voters.length) {
        if (this.#level === Level.exhausted && !this.acceptsSnapshot(group)) this.#paused.add(group.id)
      } else if (full > 0) this.#quorumShortages.set(group.id, quorumFull(group.id, full, voters.length))
    }
  }

  /** The size of the leader's replica. Until the leader has reported it, nothing is assumed to fit. */
  #leaderBytes({ id, raft }: AnyGroup): number {
    if (raft.leader === raft.id) return 0
    const report = raft.leader === null ? undefined : this.replicaOf(id, raft.leader)
    return report?.dataBytes ?? Number.POSITIVE_INFINITY
  }

  #writeReport(writer: ByteWriter): void {
    const { budget, groups } = this.#sources
    writer.u8(this.#level)
    for (const group of groups()) {
      const { id } = group
      writer.varint(id)
      writer.u64(budget.latest?.engines.get(groupEngineName(id))?.dataBytes ?? 0)
      writer.u8(Number(this.#paused.has(id)))
      writer.u8(Number(this.acceptsSnapshot(group)))
    }
  }

  #receive(from: ReplicaId, body: ByteReader): void {
    const level = body.u8()
    if (level > Level.exhausted) throw new MalformedBytes(`unknown disk space level ${level}`)
    const replicas = new Map<GroupId, ReplicaReport>()
    while (body.remaining > 0) {
      const group = readGroupId(body)
      replicas.set(group, {
        dataBytes: body.u64(),
        isPaused: body.u8() === 1,
        acceptsSnapshot: body.u8() === 1,
      })
    }
    this.#reports.set(from, {
      level,
      replicas,
      expiresMs: this.#sources.clock.monotonicMs() + REPORT_TTL_MS,
    })
    this.#decide()
  }
}

function membershipOf({ raft }: AnyGroup): Membership {
  return raft.membershipAt(raft.lastIndex)
}

function quorumFull(group: GroupId, full: number, voters: number): StorageError {
  return storageError('diskFull', {
    message: `the disk is full on ${full} of the ${voters} voters of group ${group}, so no majority can store more data`,
    hint: 'Reads and deletes continue. Delete data or add disk space on those nodes; writes then resume automatically.',
  })
}
