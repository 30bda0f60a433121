/**
 * The leader's side of a consistent cut: pauses a group's proposals under a lease (request kind `pause`,
 * docs/internals/formats/peer-frames.md).
 *
 * Failure model: the lease ends a pause whose coordinator has failed.
 */
import { type ByteReader, MalformedBytes } from '../../../base/byte-reader.ts'
import type { ByteWriter } from '../../../base/byte-writer.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { CONTROL_GROUP, type GroupId, type ReplicaId } from '../../../base/ids.ts'
import { readGroupId } from '../../../base/read-group-id.ts'
import { SHARD_ID_BYTES } from '../../../base/shard.ts'
import { type Clock, clockOffsetOf } from '../../../env/clock.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import type { KvCommand } from '../../../state/keys/command.ts'
import { SnapshotStep } from '../../../state/tables/shard/snapshot-steps.ts'

export const PauseStep = { probe: 0, pause: 1, resume: 2 } as const
export const LEASE_MS_MAX = 1_280
/** The approximate size of a pin in the log. */
const PIN_BYTES = 64

export type PauseRequest = {
  readonly step: number
  readonly group: GroupId
  /** Distinguishes the concurrent cuts of one coordinator. */
  readonly cut: number
  readonly leaseMs?: number
  /** With `resume`: the leader pins `shards` for this snapshot, ahead of the waiting writes. */
  readonly snapshot?: number
  readonly shards?: readonly ByteString[]
}

/** The end of a leader's log, and the timestamp that its next entry would get. */
export type LogEnd = { readonly term: number; readonly index: number; readonly timeMs: number }

type Pause = LogEnd & { readonly resume: () => void }

export class PauseServer {
  readonly #clock: Clock
  readonly #groupHere: (group: GroupId) => AnyGroup | null
  readonly #pauses = new Map<string, Pause>()
  #isStopped = false

  constructor(clock: Clock, groupHere: (group: GroupId) => AnyGroup | null) {
    this.#clock = clock
    this.#groupHere = groupHere
  }

  /** Resolves to null if this node does not lead the group, or could not pin the shards at the paused position. */
  async serve(from: ReplicaId | null, request: PauseRequest): Promise<LogEnd | null> {
    const key = `${from} ${request.cut} ${request.group}`
    const pause = this.#pauses.get(key)
    // The group proposes at the end of the event loop turn, so the pins below still come first.
    pause?.resume()
    const group = this.#groupHere(request.group)
    if (group?.isLeader !== true || this.#isStopped) return null
    const { term, lastIndex: index } = group.raft
    const appliedMs = group.store.applied.timeMs - clockOffsetOf(this.#clock)
    const end = { term, index, timeMs: Math.max(this.#clock.wallMs(), appliedMs) }
    if (request.step === PauseStep.pause) this.#pause(key, group, end, request.leaseMs ?? 0)
    if (request.step !== PauseStep.resume) return end
    if (pause?.term !== term || pause.index !== index) return null
    const { snapshot = 0, shards = [] } = request
    const pinned = await Promise.all(shards.map((shard) => pinFirst(group, shard, snapshot)))
    return pinned.every(Boolean) && group.raft.term === term ? end : null
  }

  stop(): void {
    this.#isStopped = true
    for (const { resume } of this.#pauses.values()) resume()
  }

  #pause(key: string, group: AnyGroup, end: LogEnd, leaseMs: number): void {
    const resumeProposals = group.pauseProposals()
    const resume = (): void => {
      lease.cancel()
      this.#pauses.delete(key)
      resumeProposals()
    }
    const lease = this.#clock.setTimer(Math.min(leaseMs, LEASE_MS_MAX), resume)
    this.#pauses.set(key, { ...end, resume })
  }
}

/** Resolves to false if the proposal failed, or the group no longer serves the shard. */
function pinFirst(group: AnyGroup, shard: ByteString, snapshot: number): Promise<boolean> {
  const pin: KvCommand = { kind: 'shard', shard, args: [SnapshotStep.pin, String(snapshot)], session: null }
  return new Promise((resolve) =>
    group.proposeFirst(pin, PIN_BYTES, {
      reply: (reply) => resolve(typeof reply === 'string'),
      fail: () => resolve(false),
    }),
  )
}

export function writePauseRequest(writer: ByteWriter, request: PauseRequest): void {
  const { step, group, cut, leaseMs = 0, snapshot = 0, shards = [] } = request
  for (const number of [step, group, cut, leaseMs, snapshot]) writer.varint(number)
  for (const shard of shards) writer.byteString(shard)
}

export function readPauseRequest(reader: ByteReader): PauseRequest {
  const [step, group] = [reader.varint(), readGroupId(reader)]
  const [cut, leaseMs, snapshot] = [reader.varint(), reader.varint(), reader.varint()]
  const shards: ByteString[] = []
  while (reader.remaining > 0) shards.push(reader.byteString())
  if (step > PauseStep.resume) throw new MalformedBytes(`unknown pause step ${step}`)
  if (shards.some(({ length }) => length !== SHARD_ID_BYTES || group === CONTROL_GROUP))
    throw new MalformedBytes(`invalid shard of group ${group}`)
  return { step, group, cut, leaseMs, snapshot, shards }
}

export function writeLogEnd(writer: ByteWriter, { term, index, timeMs }: LogEnd): void {
  for (const number of [term, index, timeMs]) writer.varint(number)
}

export function readLogEnd(reader: ByteReader): LogEnd {
  return { term: reader.varint(), index: reader.varint(), timeMs: reader.varint() }
}
