/**
 * Takes consistent cuts across groups: a cut that has a write also has every write that was acknowledged before that one
 * began (docs/internals/design/consistent-cuts.md).
 *
 * Every leader pauses its proposals and reports the end of its log. The caller then reads each group linearizably. If no
 * read went past the reported end, the states are a cut.
 *
 * Failure model: nothing here throws. A lost message, an election or an expired lease makes the attempt inconsistent, and
 * the caller retries. Safety depends only on log positions, not on leases or clocks.
 */
import { backoff } from '../../../base/backoff.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { type GroupId, type ReplicaId } from '../../../base/ids.ts'
import type { Clock } from '../../../env/clock.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import { timedRequest } from '../../../replica/transport/timed-request.ts'
import type { Transport } from '../../../replica/transport/transport.ts'
import { type ClockOffset, skewBoundMs } from './clock-skew.ts'
import {
  LEASE_MS_MAX,
  type LogEnd,
  type PauseRequest,
  PauseServer,
  PauseStep,
  readLogEnd,
  readPauseRequest,
  writeLogEnd,
  writePauseRequest,
} from './pause-server.ts'

/** The lease of the first attempt. It doubles with each retry, for slow replicas and distant leaders. */
const LEASE_MS = 80
const RETRIES_MAX = 4
const REQUEST_TIMEOUT_MS = 1_000

export const NO_CUT =
  'the groups were not captured at one consistent cut, so a write may be present without an earlier one'

export type CutWorld = {
  readonly clock: Clock
  readonly transport: Pick<Transport, 'handle' | 'request' | 'isConnected'>
  readonly groupHere: (group: GroupId) => AnyGroup | null
  readonly replicasOf: (group: GroupId) => readonly ReplicaId[]
}

export type PausedGroups = {
  /** See `skewBoundMs`. */
  readonly skewMs: number
  /** Whether a position belongs to the cut. It must come from a linearizable read that began after the pause. */
  includes(group: GroupId, position: { readonly term: number; readonly index: number }): boolean
  /** Pins the shards and resumes their group. Resolves to whether the pins belong to the cut. */
  pin(group: GroupId, snapshot: number, shards: readonly ByteString[]): Promise<boolean>
  resume(group: GroupId): void
}

export type Cuts = Pick<CutCoordinator, 'pause' | 'mayRetry'>

/** A leader's response. A null `peer` is this node. */
type Leader = {
  readonly peer: ReplicaId | null
  readonly group: GroupId
  readonly offset: ClockOffset
} & LogEnd

export class CutCoordinator {
  readonly #world: CutWorld
  readonly #server: PauseServer
  #lastCut = 0

  constructor(world: CutWorld) {
    this.#world = world
    this.#server = new PauseServer(world.clock, world.groupHere)
    world.transport.handle(RequestKind.pause, (from, body, respond) => {
      if (from === null) return respond(null)
      void this.#server
        .serve(from, readPauseRequest(body))
        .then((end) => respond(end && ((writer) => writeLogEnd(writer, end))))
    })
  }

  /** Whether a backup or an archive round without a cut should try again. If not, it keeps its result and reports `NO_CUT`. */
  mayRetry(retries: number): boolean {
    return retries < RETRIES_MAX
  }

  /** Resolves to null unless all groups paused. The caller resumes each group as soon as it has read it. */
  async pause(groups: readonly GroupId[], retries: number): Promise<PausedGroups | null> {
    const cut = ++this.#lastCut
    // Find all leaders first, so that a group without one does not delay the writes of the others.
    const leaders = await Promise.all(groups.map((group) => this.#findLeader(group)))
    if (!leaders.every((leader) => leader !== null)) return null
    const leaseMs = backoff(LEASE_MS, LEASE_MS_MAX, retries)
    const send = (group: GroupId, request: Omit<PauseRequest, 'group' | 'cut'>): Promise<Leader | null> =>
      this.#send((leaders[groups.indexOf(group)] as Leader).peer, { ...request, group, cut })
    const resume = (group: GroupId): void => void send(group, { step: PauseStep.resume })
    const ends = await Promise.all(groups.map((group) => send(group, { step: PauseStep.pause, leaseMs })))
    if (!ends.every((end) => end !== null)) {
      groups.forEach(resume)
      return null
    }
    const clocks = ends.map(({ offset }, at) => [offset, (leaders[at] as Leader).offset])
    return {
      skewMs: skewBoundMs(clocks),
      includes: (group, { term, index }) =>
        ends.some((end) => end.group === group && term === end.term && index <= end.index),
      pin: async (group, snapshot, shards) =>
        (await send(group, { step: PauseStep.resume, snapshot, shards })) !== null,
      resume,
    }
  }

  stop(): void {
    this.#server.stop()
  }

  /** Takes the first replica that answers as leader, so that an unresponsive follower costs no timeout. */
  async #findLeader(group: GroupId): Promise<Leader | null> {
    const { transport, replicasOf } = this.#world
    const probe = { step: PauseStep.probe, group, cut: 0 }
    const local = await this.#send(null, probe)
    if (local !== null) return local
    const peers = replicasOf(group).filter((peer) => transport.isConnected(peer))
    return new Promise((resolve) => {
      const probes = peers.map((peer) => this.#send(peer, probe).then((leader) => leader && resolve(leader)))
      void Promise.all(probes).then(() => resolve(null))
    })
  }

  async #send(peer: ReplicaId | null, request: PauseRequest): Promise<Leader | null> {
    const { clock } = this.#world
    const sentMs = clock.wallMs()
    const reply =
      peer === null
        ? this.#serveLocally(request)
        : timedRequest(this.#world, peer, {
            kind: RequestKind.pause,
            write: (writer) => writePauseRequest(writer, request),
            read: (body) => body && readLogEnd(body),
            timeoutMs: REQUEST_TIMEOUT_MS,
            timeoutResult: null,
          })
    // The local server has read the clock by now, so a busy event loop need not blur that reading.
    const servedMs = peer === null ? clock.wallMs() : null
    const end = await reply
    if (end === null) return null
    const offset = { lowMs: end.timeMs - (servedMs ?? clock.wallMs()), highMs: end.timeMs - sentMs }
    return { ...end, peer, group: request.group, offset }
  }

  /** Needs a timeout too, because the pins of an isolated leader stay in its log without an outcome. */
  #serveLocally(request: PauseRequest): Promise<LogEnd | null> {
    const { promise, resolve } = Promise.withResolvers<null>()
    const timer = this.#world.clock.setTimer(REQUEST_TIMEOUT_MS, () => resolve(null))
    return Promise.race([this.#server.serve(null, request), promise]).finally(() => timer.cancel())
  }
}
