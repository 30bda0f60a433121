/** The tasks and results that a load process exchanges with its parent, as plain data. */
import type { Fence, LoadTest } from '../../src/drills/bench/resp-requests.ts'
import type { Figures } from '../reports/rounds.ts'

export type LoadTask = {
  readonly protocol: 'redis' | 'etcd'
  readonly host: string
  readonly port: number
  /** A test name, or a command with its arguments (Redis only). */
  readonly test: LoadTest | readonly string[]
  readonly clients: number
  readonly pipeline: number
  readonly valueBytes: number
  readonly keys: number
  readonly order: 'random' | 'inTurn'
  readonly extent: { readonly requests: number } | { readonly warmUpMs: number; readonly measureMs: number }
  readonly fence?: Fence
  /** The server's processes, whose CPU time is read at the start and the end of the measurement. */
  readonly pids: readonly number[]
}

export type LoadFigures = {
  readonly requests: number
  readonly requestsPerSecond: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly maxMs: number
  readonly cpuUsPerRequest: number
  readonly residentMib: number
  /** The share of one core that the load generator used. */
  readonly ownLoad: number
  readonly errors: number
  readonly firstError: string | null
  readonly absent: number
}

export type LoadAnswer =
  | { readonly kind: 'done'; readonly figures: LoadFigures }
  | { readonly kind: 'failed'; readonly message: string }

export function loadTitle(command: string, pipeline: number): string {
  return pipeline === 1 ? command : `${command}, pipeline ${pipeline}`
}

/** The figures that a comparison keeps. */
export function figuresOf({
  requestsPerSecond,
  cpuUsPerRequest,
  p50Ms,
  p99Ms,
  maxMs,
  residentMib,
}: LoadFigures): Figures {
  return {
    perSecond: requestsPerSecond,
    serverUs: cpuUsPerRequest,
    p50Ms,
    p99Ms,
    maxMs,
    memoryMib: residentMib,
  }
}
