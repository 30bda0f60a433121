/** Definitions shared by exits.ts and the application that it runs. */
export const EXIT_CODE = 7
export const DIMENSION = 384
/** Enough rows for the node to build a vector index. */
export const LOADED_ROWS = 3_000
/** A message on this BroadcastChannel makes faulty-node.ts throw. */
export const FAULT_CHANNEL = 'planted fault'

export type Plan = {
  readonly dataDirs: readonly string[]
  /**
   * What the database is doing when the application ends. `build`: building the index graph. `check`: saving and searching
   * the finished graph.
   */
  readonly activity: 'load' | 'search' | 'build' | 'check' | 'open' | 'close'
  /** `fatal`: the node's thread throws, and the application then closes the database and exits. */
  readonly ending: 'exit' | 'exception' | 'rejection' | 'fatal'
  /**
   * The thread that opens the databases and triggers the exit. With `mainAboveWorker`, a worker opens them and the main
   * thread triggers the exit.
   */
  readonly thread: 'main' | 'worker' | 'mainAboveWorker'
  /** The delay from the start of the activity until the exit is triggered. */
  readonly delayMs: number
}

export function vectorOf(id: number): Float32Array {
  return Float32Array.from({ length: DIMENSION }, (_, at) => Math.sin((id + 1) * (at + 1)))
}

export function rowsFrom(first: number, count: number): { id: number; vector: Float32Array }[] {
  return Array.from({ length: count }, (_, at) => ({ id: first + at, vector: vectorOf(first + at) }))
}
