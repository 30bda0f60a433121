/**
 * The row calls that this node is running, and the totals of the last minute (docs/operations/activity.md). It has no timer:
 * samples expire when a call ends or a report is read.
 */

import type { CancelSignal } from '../../../base/cancellation.ts'
import { StorageError } from '../../../base/errors/errors.ts'
import { InFlight } from '../../../base/in-flight.ts'
import type { ActivityView, RunningCall } from '../../../dashboard/state.ts'
import type { Clock } from '../../../env/clock.ts'
import { type Table, type Tables, tableWithId } from '../../../state/tables/catalog/tables.ts'
import { PermissionDenied } from '../../../state/tables/refusals/request-error.ts'
import type { Measurements } from '../../common/measurements.ts'
import type { ProcedureCounts, ProcedureOutcome } from '../../common/procedure-counts.ts'
import { RecentCount } from '../../common/recent-count.ts'
import { shapeNamed, showShape } from '../../views/query-shape.ts'
import { CallTotals, showCaller } from './call-totals.ts'
import { RowCallLatencies } from './row-call-latencies.ts'
import { type Caller, TrackedCall } from './tracked-call.ts'

const WINDOW_MS = 60_000
const SLICE_MS = 10_000
const SLOW_MS = 1_000
/** A call that is abandoned sooner has probably not timed out, but lost to a hedged attempt. */
const SLOW_ABANDONED_MS = 250
const LISTED_MAX = 200

type StartedCall = Caller & { readonly startedMs: number }
type Slice = { readonly endMs: number; readonly totals: CallTotals }

/** A call of a procedure that has run. It counts for the first table that the procedure declares. */
export type EndedCall = {
  readonly name: string
  readonly table: Table
  readonly shard: number
  readonly outcome: ProcedureOutcome
  readonly workMs: number
  readonly rowsExamined: number
}

export class Activity {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #latencies: RowCallLatencies
  readonly #procedures: ProcedureCounts
  /** Oldest first. */
  readonly #running = new InFlight<number, TrackedCall>()
  readonly #slow = new RecentCount(WINDOW_MS, WINDOW_MS / SLICE_MS)
  /** Newest first. */
  #slices: Slice[] = []
  #lastId = 0

  constructor(clock: Pick<Clock, 'monotonicMs'>, measurements: Measurements) {
    this.#clock = clock
    this.#latencies = new RowCallLatencies(measurements)
    this.#procedures = measurements.procedures
  }

  /** The caller must pass the call to `end`. */
  begin(method: string, { principal, origin, startedMs }: StartedCall, table: Table | null): TrackedCall {
    const call = new TrackedCall(++this.#lastId, method, { principal, origin }, table, startedMs)
    this.#running.set(call.id, call)
    return call
  }

  end(call: TrackedCall, signal: CancelSignal | undefined, failure?: { readonly error: unknown }): void {
    this.#running.delete(call.id)
    call.unlink()
    call.isAbandoned ||= signal?.aborted === true
    this.record(call, this.#clock.monotonicMs(), failure)
  }

  record(call: TrackedCall, nowMs: number, failure?: { readonly error: unknown }): void {
    call.resolveShape()
    const tookMs = nowMs - call.startedMs
    this.#latencies.record(call, tookMs, failure)
    if (failure?.error instanceof PermissionDenied) return
    const code = failure?.error instanceof StorageError ? failure.error.name : null
    // The node has rejected the call, or has ended it at a limit of its own.
    const isShed = code === 'overloaded' || (call.isAbandoned && code !== null && code !== 'cancelled')
    call.isAbandoned ||= isShed
    const isSlow = isShed || tookMs >= (call.isAbandoned ? SLOW_ABANDONED_MS : SLOW_MS)
    if (isSlow) this.#slow.add(nowMs)
    if (nowMs >= (this.#slices[0]?.endMs ?? nowMs))
      this.#slices = [{ endMs: nowMs + SLICE_MS, totals: new CallTotals() }, ...this.#unexpired(nowMs)]
    const { totals } = this.#slices[0] as Slice
    totals.add(call, tookMs, isSlow)
    if (call.parts === null) return
    // The steps are not timed, so each gets the share of the call's time that its rows suggest.
    const examined = call.parts.reduce((sum, part) => sum + part.rowsExamined, call.rowsExamined)
    for (const part of call.parts)
      totals.add(part, (tookMs * part.rowsExamined) / Math.max(1, examined), false)
  }

  /** Lists a frame of procedure calls as running, under the name of the first. It counts as a call only if it fails as a whole. */
  watchProcedure(caller: StartedCall, name: string, table: Table | null, outcome: Promise<unknown>): void {
    const call = Object.assign(this.begin('procedure', caller, table), { filter: shapeNamed(name) })
    void outcome
      .finally(() => this.#running.delete(call.id))
      .catch((error: unknown) => this.record(call, this.#clock.monotonicMs(), { error }))
  }

  recordProcedure(caller: StartedCall, ended: EndedCall): void {
    const call = new TrackedCall(0, 'procedure', caller, ended.table, caller.startedMs)
    call.filter = shapeNamed(ended.name)
    call.shards = 1 << ended.shard
    call.rowsExamined = ended.rowsExamined
    this.record(call, this.#clock.monotonicMs())
    this.#procedures.add(ended.name, ended.outcome, ended.workMs)
  }

  /** Counts the calls that a handle has refused under `maxWaitMs`, and which therefore never arrived. */
  recordShed(count: number): void {
    this.#slow.add(this.#clock.monotonicMs(), count)
  }

  /** False unless the call is a running read. */
  cancel(id: number): boolean {
    const call = this.#running.get(id)
    if (call?.isRead) call.cancel()
    return call?.isRead === true
  }

  /** Includes the calls that are slow already, and still running. */
  slowCallsPerMinute(): number {
    const nowMs = this.#clock.monotonicMs()
    let count = this.#slow.read(nowMs)
    for (const { startedMs } of this.#running.values()) if (nowMs - startedMs >= SLOW_MS) count += 1
    return count
  }

  /** The totals include the running calls, so that a query shows its cost before it ends. */
  report(catalog: Tables, node: string): ActivityView {
    const nowMs = this.#clock.monotonicMs()
    const [sum, unfinished] = [new CallTotals(Number.POSITIVE_INFINITY), new CallTotals()]
    const running: RunningCall[] = []
    for (const call of this.#running.values()) {
      call.resolveShape()
      const ageMs = nowMs - call.startedMs
      unfinished.add(call, ageMs, ageMs >= SLOW_MS)
      const definition = call.table && tableWithId(catalog, call.table.id)
      if (definition === null || running.length === LISTED_MAX) continue
      const { database, name: table } = definition
      const query = { operation: call.operation, shape: showShape(definition, call.filter, call.order) }
      running.push({
        id: `${node}:${call.id}`,
        node,
        database,
        table,
        ...query,
        ...showCaller(call.caller),
        ageMs,
      })
    }
    for (const { totals } of this.#unexpired(nowMs)) sum.merge(totals)
    sum.merge(unfinished)
    return { running, ...sum.list(catalog, node, LISTED_MAX), missingNodes: [] }
  }

  #unexpired(nowMs: number): Slice[] {
    return this.#slices.filter(({ endMs }) => nowMs - endMs < WINDOW_MS)
  }
}
