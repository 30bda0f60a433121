/**
 * Decides when the holder of the writer's lease accepts and acknowledges writes (docs/internals/design/handover.md#acknowledgements).
 *
 * It checks each write twice: before the write enters the log, and before its reply leaves. The process can stall in between.
 */
import { type StorageError, storageError } from '../../../base/errors/errors.ts'
import { CONTROL_GROUP, type GroupId } from '../../../base/ids.ts'
import type { Clock } from '../../../env/clock.ts'
import type { Failure, Responder } from '../../../replica/common/outcome.ts'
import type { WriteGate } from '../../../replica/common/write-gate.ts'
import type { WriterLease } from './writer-lease.ts'

/** Writes pause once the last restore point is older than `archive-interval` by this much. That bounds the loss in a crash. */
export const UPLOAD_DELAY_MS_MAX = 10_000
/** Writes wait while more than one round of the archiver is not uploaded. That bounds the pause of a handover, and prevents gaps. */
const UNARCHIVED_BYTES_MAX = 12 * 1024 * 1024
/** The commands that the node needs in order to start, or to store its state. No client waits for them. */
const INTERNAL: ReadonlySet<unknown> = new Set([
  'bootstrap',
  'announce',
  'changeHistory',
  'skipIds',
  'recoverGroup',
  'advanceTime',
])

/** `draining`: the node completes the writes that it has accepted, and accepts no more. `yielded`: a successor may be serving. */
export type GatePhase = 'starting' | 'open' | 'draining' | 'yielded'

export type GateParts = {
  readonly clock: Clock
  readonly lease: WriterLease
  readonly archiveIntervalMs: number
  /** The monotonic time before which every applied write is stored. */
  readonly storedMs: () => number
  readonly unarchivedBytes: () => number
  readonly archiveProblem: () => string | null
}

export class LeaseGate implements WriteGate {
  phase: GatePhase = 'starting'
  readonly #parts: GateParts
  /** The replies that wait for the lease or the archive, oldest first. Only accepted writes have one, so the log's limits bound them. */
  #held: { readonly responder: Responder<unknown>; readonly reply: unknown }[] = []
  /** When the last command was applied, and when the last acknowledged one was. */
  #appliedMs = Number.NEGATIVE_INFINITY
  #acknowledgedMs = Number.NEGATIVE_INFINITY

  constructor(parts: GateParts) {
    this.#parts = parts
  }

  /** Whether a client has been told of a write that the store may lack. */
  get hasUnstoredWrites(): boolean {
    return Number.isFinite(this.#acknowledgedMs) && this.#acknowledgedMs >= this.#parts.storedMs()
  }

  /** Call when no command is in progress, and the store has all that were applied. */
  onAllStored(): void {
    this.#acknowledgedMs = Number.NEGATIVE_INFINITY
  }

  /** Why the node takes no writes, or null. */
  get fault(): StorageError | null {
    const { lease, archiveProblem } = this.#parts
    if (this.#isReplaced) return lease.supersededError()
    if (this.phase === 'starting' || this.#mayAcknowledge) return null
    const reason = lease.isCurrent
      ? `the last writes are not archived yet: ${archiveProblem() ?? 'the upload is slow'}`
      : `the writer's lease is not renewed: ${lease.problem?.message ?? 'the store has not answered'}`
    return pausedError(reason)
  }

  writeRefusal(command: unknown): Failure | null {
    const { kind } = command as { readonly kind: string }
    if (INTERNAL.has(kind) && this.#parts.lease.isHeld) return null
    if (kind === 'join') return refusal(joinError(), true)
    if (this.#isReplaced) return refusal(this.#parts.lease.supersededError(), true)
    if (this.phase === 'draining') return refusal(storageError('nodeDraining'), true)
    if (this.phase === 'starting') return refusal(pausedError('the node is storing its first state'), false)
    const { fault } = this
    if (fault !== null) return refusal(fault, false)
    const isBehind = this.#parts.unarchivedBytes() > UNARCHIVED_BYTES_MAX
    return isBehind ? refusal(pausedError('the archive is catching up'), false) : null
  }

  readRefusal(group: GroupId): Failure | null {
    const { lease } = this.#parts
    const mayBeStale = this.phase === 'yielded' || !lease.isHeld
    return mayBeStale && group !== CONTROL_GROUP ? refusal(lease.supersededError(), true) : null
  }

  acknowledge<Reply>(command: unknown, responder: Responder<Reply>, reply: Reply): void {
    if (INTERNAL.has((command as { readonly kind: string }).kind)) return responder.reply(reply)
    this.#appliedMs = this.#parts.clock.monotonicMs()
    this.#held.push({ responder: responder as Responder<unknown>, reply })
    this.settleHeld()
  }

  /** Delivers the held replies if that is safe again, and fails them if it never will be. */
  settleHeld(): void {
    const isLost = this.phase === 'yielded' || !this.#parts.lease.isHeld
    if (this.#held.length === 0 || !(isLost || this.#mayAcknowledge)) return
    const held = this.#held
    this.#held = []
    if (!isLost) this.#acknowledgedMs = this.#appliedMs
    for (const { responder, reply } of held)
      if (isLost) responder.fail({ kind: 'unknown' })
      else responder.reply(reply)
  }

  get #isReplaced(): boolean {
    return this.phase === 'yielded' || this.#parts.lease.state !== 'held'
  }

  get #mayAcknowledge(): boolean {
    const { clock, lease, storedMs, archiveIntervalMs } = this.#parts
    return lease.isCurrent && clock.monotonicMs() - storedMs() < archiveIntervalMs + UPLOAD_DELAY_MS_MAX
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
