/**
 * Decides which reads and writes a node without a volume accepts, and tells its groups what they may commit
 * (docs/internals/design/handover.md#the-gate).
 *
 * Only two of its rules are needed for safety: a group commits no entry that the archive lacks, and a read needs a current lease. The others keep
 * commands out of the log while they could not commit, so that their callers get a refusal instead of an unknown outcome.
 */
import { type StorageError, storageError } from '../../../base/errors/errors.ts'
import type { GroupId } from '../../../base/ids.ts'
import { INDEX_ZERO, type LogIndex } from '../../../base/log-entry.ts'
import type { Failure } from '../../../replica/common/outcome.ts'
import type { WriteGate } from '../../../replica/common/write-gate.ts'
import type { WriterLease } from './writer-lease.ts'

/** Writes wait while this much is not uploaded. That bounds the memory of the log, and the pause of a handover. */
const WAITING_BYTES_MAX = 12 * 1024 * 1024
/** A lapsed lease counts as a fault after this time. A process that was only frozen has renewed it by then. */
const LAPSED_MS_MAX = 1_000
/** The commands that the node needs in order to start, to read or to take a backup. They change no data of a client. */
const INTERNAL: ReadonlySet<unknown> = new Set([
  'bootstrap',
  'announce',
  'changeHistory',
  'skipIds',
  'recoverGroup',
  'advanceTime',
])
/** The steps of a slot move. A backup waits for the move to end, so they must not wait for a backup. */
const MOVES: ReadonlySet<unknown> = new Set([
  'requireVersion',
  'receiveSlots',
  'sendSlots',
  'importRecords',
  'compareSlots',
  'freezeSlots',
  'takeOverSlots',
  'releaseSlots',
  'abandonSlots',
  'endMove',
  'forgetMoves',
  'cancelMove',
])
const CLAIMS: ReadonlySet<unknown> = new Set(['holdfast.qlease', 'holdfast.qclaim'])

/**
 * - `starting`: the node has not begun to archive its own state, so its groups commit locally. No client reaches it.
 * - `finishing`: a successor waits. The node serves, but starts no job.
 * - `draining`: the node completes the writes that it has accepted, and returns the jobs that still run.
 * - `following`: another instance may be serving.
 */
export type GatePhase = 'starting' | 'open' | 'finishing' | 'draining' | 'following'

/** The archive, while this node appends to it. */
export type GatedLog = {
  limitOf(group: GroupId): LogIndex
  wake(): void
  readonly waitingBytes: number
  /** Why a client's write could not be stored now, or null. */
  readonly obstacle: string | null
}

export class LeaseGate implements WriteGate {
  phase: GatePhase
  log: GatedLog | null = null
  /** Explains in `fault` why a replaced instance may not serve again by itself. */
  restartReason: string | null = null
  readonly #lease: WriterLease

  constructor(lease: WriterLease) {
    this.#lease = lease
    this.phase = lease.isHeld ? 'starting' : 'following'
  }

  get isFollowing(): boolean {
    return this.phase === 'following'
  }

  /** Why the node takes no writes, or null. */
  get fault(): StorageError | null {
    if (this.#isReplaced || (this.phase === 'draining' && this.#lease.isRequested))
      return this.#lease.supersededError(this.restartReason)
    if (this.#lease.lapsedMs > LAPSED_MS_MAX) return this.#lapsedError()
    const obstacle = this.log?.obstacle ?? null
    return obstacle === null ? null : pausedError(obstacle)
  }

  commitLimit(group: GroupId): LogIndex {
    if (this.phase === 'starting') return Number.POSITIVE_INFINITY as LogIndex
    return this.log?.limitOf(group) ?? INDEX_ZERO
  }

  onUncommitted(): void {
    this.log?.wake()
  }

  writeRefusal(command: unknown): Failure | null {
    const { kind, args } = command as { readonly kind: string; readonly args?: readonly string[] }
    const name = kind === 'client' ? args?.[0] : undefined
    const lease = this.#lease
    if (this.#isReplaced) return refusal(lease.supersededError(), true)
    if (INTERNAL.has(kind)) return null
    if (kind === 'join') return refusal(joinError(), true)
    if (this.phase === 'finishing' && CLAIMS.has(name)) return refusal(lease.supersededError(), true)
    // A handler may fail only because the handover has refused its write. Its job must then be returned, and not use an attempt.
    const returnsJob = name === 'holdfast.qrelease' && (!lease.isRequested || args?.[4] === 'defer')
    if (this.phase === 'draining' && !returnsJob)
      return refusal(lease.isRequested ? lease.supersededError() : storageError('nodeDraining'), true)
    const { log } = this
    if (log === null) return refusal(pausedError('the node is storing its first state'), false)
    if (MOVES.has(kind)) return null
    const obstacle =
      log.obstacle ?? (log.waitingBytes > WAITING_BYTES_MAX ? 'the uploads are catching up' : null)
    return obstacle === null ? this.readRefusal() : refusal(pausedError(obstacle), false)
  }

  readRefusal(): Failure | null {
    if (this.#isReplaced) return refusal(this.#lease.supersededError(), true)
    if (this.#lease.isCurrent) return null
    this.#lease.renewNow()
    return refusal(this.#lapsedError(), false)
  }

  get #isReplaced(): boolean {
    return this.isFollowing || !this.#lease.isHeld
  }

  #lapsedError(): StorageError {
    const reason = this.#lease.problem?.message ?? 'the store has not answered'
    return storageError('writesPaused', {
      message: `reads and writes are paused, because the writer's lease is not renewed: ${reason}`,
    })
  }
}

/** The gateway retries a refusal that is not final, until the request's deadline. */
function refusal(error: StorageError, isFinal: boolean): Failure {
  return { kind: 'unhealthy', reason: error.message, error, isFinal }
}

function pausedError(reason: string): StorageError {
  return storageError('writesPaused', { message: `writes are paused, because ${reason}` })
}

export function joinError(): StorageError {
  return storageError('invalidConfiguration', {
    message: 'restore-if-empty applies only to a node that is the only member of its cluster',
    hint: 'To run several nodes, give each a persistent volume and remove restore-if-empty.',
  })
}
