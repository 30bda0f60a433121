/** The working memory of one call: the copies of its request and of its result (docs/internals/design/memory-admission.md). */

/** The peak memory per byte of a request or result, including garbage. test/faults/memory-limit/calls.ts checks these. */
export type MemoryCosts = { readonly request: number; readonly result: number }

export const MEMORY_COSTS: Readonly<
  Record<'redis' | 'embedded' | 'grpc' | 'rest' | 'peer' | 'keys' | 'load', MemoryCosts>
> = {
  redis: { request: 12, result: 8 },
  embedded: { request: 10, result: 8 },
  grpc: { request: 12, result: 5 },
  rest: { request: 20, result: 36 },
  keys: { request: 0, result: 5 },
  load: { request: 2, result: 0 },
  peer: { request: 0, result: 7 },
}

/** A request or result up to this size needs no lease, so that ordinary calls never wait. The reserve covers them. */
export const UNLEASED_BYTES_MAX: number = 64 * 1024
const UNLEASED_VALUES_MAX = 8_192
const VALUE_BYTES = 160

export interface MemoryLease {
  readonly costs: MemoryCosts
  /**
   * Sets the memory of one part of the call, which any value identifies. Returns null if it is granted at once. Otherwise the
   * promise resolves in the call's turn, or rejects with `memoryExhausted`, or with `cancelled` after `release`.
   */
  hold(part: unknown, bytes: number): Promise<void> | null
  /** Grants a part of unknown size a share of the spare memory, without waiting. Call `hold` once the size is known. */
  offer(part: unknown): number
  /** The memory of all other parts. */
  heldBeside(part: unknown): number
  /** Ends a part whose memory was allocated and is now garbage. */
  free(part: unknown): void
  /** Call when the reply is encoded or the caller has gone. */
  release(): void
}

export interface MemoryLeases {
  open(costs: MemoryCosts): MemoryLease
}

export const UNLIMITED_LEASES: MemoryLeases = {
  open: (costs) => ({
    costs,
    hold: () => null,
    offer: () => Number.POSITIVE_INFINITY,
    heldBeside: () => 0,
    free: () => {},
    release: () => {},
  }),
}

/** Holds the memory for decoding and executing a request of this size. */
export function holdRequest(lease: MemoryLease, bytes: number): Promise<void> | null {
  return bytes <= UNLEASED_BYTES_MAX ? null : lease.hold('request', bytes * lease.costs.request)
}

/** Holds the memory for the objects of a request with many small values, which their size does not predict. */
export function holdValues(lease: MemoryLease, count: number): Promise<void> | null {
  return count <= UNLEASED_VALUES_MAX ? null : lease.hold('values', count * VALUE_BYTES)
}
