/** A test client for the commands of one queue, on the state machine alone. */
import type { MapReply, Reply } from '../../src/state/keys/reply.ts'
import { createKvClient, type KvClient } from './kv-client.ts'

type Job = [
  id: string,
  data: string,
  state: string,
  attempt: number,
  runAtMs: number,
  error: string | null,
  group?: string | null,
  batch?: number[] | null,
]
type Claim = [
  timeMs: number,
  nextMs: number | null,
  token: number,
  jobs: Job[],
  schedules: string[][],
  risks?: (string | null)[],
]
export const STATES = ['waiting', 'delayed', 'active', 'failed']

export function start(client: KvClient = createKvClient({ isCold: true }), key = 'q') {
  const q = (name: string, ...args: unknown[]): Reply =>
    client.call(`holdfast.q${name}`, key, ...args.map(String))
  const claim = (count = 100, command = 'claim') => {
    const [, nextMs, token, jobs, schedules, risks] = q(command, count, 1_000) as Claim
    return { nextMs, token, jobs, schedules, risks, data: jobs.map((job) => job[1]) }
  }
  const list = (state: string, cursor = '0'): Job[] => {
    const [next, jobs] = q('list', state, cursor, 7) as [string, Job[]]
    return next === '0' ? jobs : [...jobs, ...list(state, next)]
  }
  const stats = (): Record<string, number> => Object.fromEntries((q('stats') as MapReply).entries)
  return { client, q, claim, list, stats }
}
