/** Records the latency and outcome of Milvus searches and row writes, over gRPC, REST or the library. */
import { StorageError } from '../../base/errors/errors.ts'
import { type OperationStatus, statusOf, type TimedOperation } from '../../base/operation-latencies.ts'
import { PermissionDenied, RequestError } from '../../collections/request/request-error.ts'
import type { Clock } from '../../env/clock.ts'
import { ChangeRefused } from '../collections/collection-catalog.ts'
import type { CallObserver } from '../collections/service/call-dispatcher.ts'
import type { Measurements } from './measurements.ts'

const OPERATIONS: ReadonlyMap<string, TimedOperation> = new Map([
  ['Search', 'vector-read'],
  ['HybridSearch', 'vector-read'],
  ['Query', 'vector-read'],
  ['Insert', 'vector-write'],
  ['Upsert', 'vector-write'],
  ['UpdateRows', 'vector-write'],
  ['Delete', 'vector-write'],
  ['Commit', 'vector-write'],
])

export function timeMilvusCalls(
  clock: Pick<Clock, 'monotonicMs'>,
  { latencies, errors }: Measurements,
): CallObserver {
  return (method, outcome, signal, startedMs = clock.monotonicMs()) => {
    const operation = OPERATIONS.get(method)
    if (operation === undefined) return

    const record = (status: OperationStatus): void =>
      latencies.histogram(operation, status).add(clock.monotonicMs() - startedMs)
    outcome.then(
      () => record('success'),
      (error: unknown) => {
        // A client that gives up, such as the loser of a hedged read, is not a server error.
        if (signal?.aborted === true && error === signal.reason) return
        if (error instanceof StorageError) errors.answered(error)
        record(isRefusal(error) ? 'refused' : statusOf(error))
      },
    )
  }
}

function isRefusal(error: unknown): boolean {
  // The library validates its arguments within the call, and its error class belongs to a higher layer.
  if (error instanceof Error && error.name === 'HoldfastError') return true
  return [RequestError, ChangeRefused, PermissionDenied].some((type) => error instanceof type)
}
