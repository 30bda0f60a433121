/**
 * Fetches a group's committed entries for the archiver, from the local replica if possible, and serves the same to an
 * archiver on another node. Any healthy replica will do, because it completes a linearizable read first.
 *
 * Failure model: a replica that does not answer in time counts as unavailable, and the next one is asked.
 */
import type { ByteReader } from '../../../base/byte-reader.ts'
import { crc32 } from '../../../base/checksum.ts'
import { CONTROL_GROUP, type GroupId, type ReplicaId } from '../../../base/ids.ts'
import type { LogIndex } from '../../../base/log-entry.ts'
import type { Clock } from '../../../env/clock.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import type { Respond, Transport } from '../../../replica/transport/transport.ts'
import type { DirectoryReport } from '../format/directory-reports.ts'
import type { LogHold } from './log-hold.ts'
import {
  type ArchiveRequest,
  type EntryIdentity,
  type FetchOutcome,
  type FetchRequest,
  readOutcome,
  readRequest,
  writeOutcome,
  writeRequest,
} from './log-protocol.ts'

const READ_TIMEOUT_MS = 2_000
/** The timeout for a fetch from another node, including the transfer of the entries. */
const REMOTE_TIMEOUT_MS = 10_000
const UNAVAILABLE: FetchOutcome = { kind: 'unavailable' }

export type LogSourceWorld = {
  readonly clock: Clock
  readonly transport: Pick<Transport, 'handle' | 'request' | 'isConnected'>
  readonly hold: LogHold
  readonly groupHere: (group: GroupId) => AnyGroup | null
  readonly replicasOf: (group: GroupId) => readonly ReplicaId[]
  readonly members: () => readonly ReplicaId[]
  /** Never rejects. */
  readonly directory: () => Promise<DirectoryReport | null>
}

export class LogSource {
  readonly #world: LogSourceWorld
  readonly #pending = new Set<() => void>()
  #isStopped = false

  constructor(world: LogSourceWorld) {
    this.#world = world
    world.transport.handle(RequestKind.archive, (_from, body, respond) => this.#serve(body, respond))
  }

  /** Reports `compacted` only if every reachable replica has compacted the entries. */
  async fetch(request: FetchRequest): Promise<FetchOutcome> {
    const { transport, groupHere, replicasOf } = this.#world
    const peers = replicasOf(request.group).filter((replica) => transport.isConnected(replica))
    const attempts = peers.map((peer) => () => this.#fetchFrom(peer, request))
    if (groupHere(request.group) !== null) attempts.unshift(() => this.#fetchHere(request))
    let isCompacted = attempts.length > 0
    for (const attempt of attempts) {
      const outcome = await attempt()
      if (outcome.kind === 'entries' || outcome.kind === 'diverged') return outcome
      isCompacted &&= outcome.kind === 'compacted'
    }
    return isCompacted ? { kind: 'compacted' } : UNAVAILABLE
  }

  /**
   * Sends the last archived index of each group to every node. A node that misses the message retains its entries until the
   * next call.
   */
  release(archived: ReadonlyMap<number, number>): void {
    const { hold, transport, members } = this.#world
    hold.release(archived)
    for (const peer of members().filter((member) => transport.isConnected(member)))
      transport.request(
        RequestKind.archive,
        peer,
        (writer) => writeRequest(writer, { kind: 'release', archived }),
        () => {},
      )
  }

  /** The reports of the peers that answer in time. */
  async peerDirectories(): Promise<readonly DirectoryReport[]> {
    const { transport, members } = this.#world
    const peers = members().filter((member) => transport.isConnected(member))
    const bodies = await Promise.all(
      peers.map((peer) => this.#ask(peer, { kind: 'directory' }, READ_TIMEOUT_MS)),
    )
    return bodies.flatMap(
      (body) => (JSON.parse(body?.byteString() ?? 'null') as DirectoryReport | null) ?? [],
    )
  }

  /** This node's report, and then those of its reachable peers. Empty if this node cannot inspect its directory. */
  async directories(): Promise<readonly DirectoryReport[]> {
    const own = await this.#world.directory()
    return own === null ? [] : [own, ...(await this.peerDirectories())]
  }

  stop(): void {
    this.#isStopped = true
    for (const cancel of this.#pending) cancel()
  }

  #serve(body: ByteReader, respond: Respond): void {
    const request = readRequest(body)
    if (request.kind === 'release') {
      this.#world.hold.release(request.archived)
      respond(() => {})
    } else if (request.kind === 'directory')
      void this.#world
        .directory()
        .then((report) => respond((writer) => writer.byteString(JSON.stringify(report))))
    else void this.#fetchHere(request).then((outcome) => respond((writer) => writeOutcome(writer, outcome)))
  }

  async #fetchFrom(peer: ReplicaId, request: FetchRequest): Promise<FetchOutcome> {
    const body = await this.#ask(peer, request, REMOTE_TIMEOUT_MS)
    return body === null ? UNAVAILABLE : readOutcome(body)
  }

  #ask(peer: ReplicaId, request: ArchiveRequest, timeoutMs: number): Promise<ByteReader | null> {
    return this.#within<ByteReader>(timeoutMs, (settle) =>
      this.#world.transport.request(
        RequestKind.archive,
        peer,
        (writer) => writeRequest(writer, request),
        settle,
      ),
    )
  }

  async #fetchHere(request: FetchRequest): Promise<FetchOutcome> {
    const group = this.#world.groupHere(request.group)
    if (group === null || !isHealthy(group)) return UNAVAILABLE
    const command = { kind: group.id === CONTROL_GROUP ? 'read' : 'advanceTime' }
    const isCurrent = await this.#within<true>(READ_TIMEOUT_MS, (settle) =>
      group.query(command, { reply: () => settle(true), fail: () => settle(null) }),
    )
    return isCurrent === null || !isHealthy(group) ? UNAVAILABLE : readLog(group, request)
  }

  /** Resolves to null after the timeout, or when the node stops. */
  #within<Result>(
    timeoutMs: number,
    start: (settle: (result: Result | null) => void) => void,
  ): Promise<Result | null> {
    if (this.#isStopped) return Promise.resolve(null)
    return new Promise((resolve) => {
      const cancel = (): void => settle(null)
      const timer = this.#world.clock.setTimer(timeoutMs, cancel)
      const settle = (result: Result | null): void => {
        timer.cancel()
        this.#pending.delete(cancel)
        resolve(result)
      }
      this.#pending.add(cancel)
      start(settle)
    })
  }
}

function isHealthy({ health, raft, isRunning }: AnyGroup): boolean {
  return isRunning && health.kind === 'healthy' && !raft.isRepairing
}

function readLog(group: AnyGroup, { after, bytesMax }: FetchRequest): FetchOutcome {
  const { id, raft, store } = group
  const { position, scope } = store.applied
  // The log and the state disagree while a snapshot is being installed.
  if (raft.termAt(position.index) !== position.term) return UNAVAILABLE
  const start = after ?? identityOf(group, position.index)
  if (start === null) return UNAVAILABLE
  if (start.index > position.index) return { kind: 'diverged' }
  const own = identityOf(group, start.index)
  if (own === null) return { kind: 'compacted' }
  const isSamePayload = own.checksum === null || start.checksum === null || own.checksum === start.checksum
  if (own.term !== start.term || !isSamePayload) return { kind: 'diverged' }
  const entries = raft.entriesAfter(start.index as LogIndex, position.index, bytesMax)
  const last =
    entries.length === 0 ? start : (identityOf(group, start.index + entries.length) as EntryIdentity)
  const isComplete = last.index === position.index
  // Under load, an entry is often partly applied. The latest state check then supplies the digest.
  const isExact = isComplete && entries.length > 0 && store.isBetweenEntries
  const latest = isExact ? { index: position.index, digest: store.digest() } : group.latestCheck
  const digests = latest !== null && latest.index > start.index && latest.index <= last.index ? [latest] : []
  return {
    kind: 'entries',
    log: { group: id, after: start.index, entries, digests },
    last,
    isComplete,
    scope,
  }
}

/**
 * Returns the identity of the entry at `index`, or null if it has been compacted. The log keeps only the term of its base
 * entry, so that identity has no checksum.
 */
function identityOf({ raft }: AnyGroup, index: number): EntryIdentity | null {
  const term = raft.termAt(index as LogIndex)
  if (term === null) return null
  const previous = (index - 1) as LogIndex
  const [entry] = raft.termAt(previous) === null ? [] : raft.entriesAfter(previous, index as LogIndex, 0)
  return { index, term, checksum: entry === undefined ? null : crc32(entry.payload) }
}
