/**
 * Executes the reads of one lane (`Responder.readLane`) in arrival order, so that none sees an older state than its
 * predecessor. A lane has a queue only while its first read waits: for the engine, for logical time or as a long read.
 *
 * Queued reads still fetch their records concurrently. Each is then parked, and executes again once it is first.
 */
import { Queue } from '../../base/containers/queue.ts'
import type { ExecutionView } from '../apply/execution.ts'
import type { Responder } from '../common/outcome.ts'

/** The fetched bytes that a lane retains for parked reads. Further reads use the cache or fetch again. */
const RETAINED_BYTES_MAX = 8 * 1024 * 1024

type LaneRead = {
  readonly responder: Pick<Responder<never>, 'readLane' | 'begun'>
  /** Set for a long read. */
  readonly clockMs?: number
  isAnswered?: boolean
}

type Lane<Read> = {
  readonly reads: Queue<Read>
  readonly parked: Map<Read, { readonly view: ExecutionView | null; readonly bytes: number }>
  retainedBytes: number
  /** The view that was retained last. The reads of one I/O batch share a view, which counts once. */
  lastView: ExecutionView | null
  isAdvancing: boolean
}

export class ReadLanes<Read extends LaneRead> {
  readonly #lanes = new Map<number | undefined, Lane<Read>>()
  readonly #resume: (read: Read, view: ExecutionView | null) => void

  constructor(resume: (read: Read, view: ExecutionView | null) => void) {
    this.#resume = resume
  }

  /** Call before a read first executes. Returns whether it was queued behind another read. */
  join(read: Read): boolean {
    const reads = this.#laneOf(read)?.reads
    if (reads === undefined) return false
    if (reads.first?.clockMs !== undefined) read.responder.begun?.()
    reads.push(read)
    return true
  }

  /** Queues the lane's later reads behind `read`, which was not answered synchronously. */
  stall(read: Read): void {
    const { readLane } = read.responder
    if (readLane === undefined) return
    const reads = new Queue<Read>()
    reads.push(read)
    this.#lanes.set(readLane, {
      reads,
      parked: new Map(),
      retainedBytes: 0,
      lastView: null,
      isAdvancing: false,
    })
  }

  /** Parks the read and returns true if an earlier read of its lane is unanswered. */
  park(read: Read, view: ExecutionView | null): boolean {
    const lane = this.#laneOf(read)
    if (lane === undefined || lane.reads.first === read) return false
    const retained = lane.retainedBytes < RETAINED_BYTES_MAX ? view : null
    const bytes = retained === null || retained === lane.lastView ? 0 : retained.retainedBytes
    lane.lastView = retained ?? lane.lastView
    lane.retainedBytes += bytes
    lane.parked.set(read, { view: retained, bytes })
    return true
  }

  /** A long read has no timeout, so the reads behind it must have none either. */
  suspendTimeouts(long: Read): void {
    for (const read of this.#laneOf(long)?.reads.toArray() ?? [])
      if (read !== long && read.isAnswered !== true) read.responder.begun?.()
  }

  /** Marks the read as answered, and resumes the parked reads that no longer have to wait. */
  finish(read: Read): void {
    read.isAnswered = true
    const lane = this.#laneOf(read)
    if (lane === undefined || lane.isAdvancing) return
    const { reads, parked } = lane
    lane.isAdvancing = true
    for (let first = reads.first; first !== undefined; first = reads.first) {
      const fetched = parked.get(first)
      if (fetched !== undefined) {
        parked.delete(first)
        lane.retainedBytes -= fetched.bytes
        this.#resume(first, fetched.view)
      }
      if (first.isAnswered !== true) break
      reads.shift()
    }
    lane.isAdvancing = false
    if (reads.length === 0) this.#lanes.delete(read.responder.readLane)
  }

  /** Returns the parked reads for the caller to fail. */
  takeParked(): Read[] {
    return [...this.#lanes.values()].flatMap((lane) => {
      const reads = [...lane.parked.keys()]
      lane.parked.clear()
      lane.retainedBytes = 0
      return reads
    })
  }

  #laneOf({ responder }: Read): Lane<Read> | undefined {
    return this.#lanes.size === 0 ? undefined : this.#lanes.get(responder.readLane)
  }
}
