/** The servers of the application and queue benchmarks, each in a temporary directory, and their resource use. */
import { mkdtempSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { cpus, tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { startPeer } from '../../test/compatibility/redis-libraries/peer-servers.ts'
import {
  cpuMicroseconds,
  processTreeCpuMicroseconds,
  processTreeMib,
  residentMib,
} from '../probes/process-usage.ts'
import { postgresUrl, startPostgres } from '../stores/postgres-server.ts'
import { BenchNode } from '../vectors/bench-node.ts'

export type MeasuredServer = AsyncDisposable & {
  readonly url: string
  readonly pid: number
  cpuUs(): number
  memoryMib(): number
  stop(): Promise<void>
}

/** Loads a package that setup.sh has installed. */
export const requirePeer = createRequire(new URL('../../.programs/application-peers/', import.meta.url))

/** The share of the host's CPU time below which the host counts as idle. */
const IDLE_SHARE = 0.12

export function temporaryDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'holdfast-application-'))
  process
    .setMaxListeners(0)
    .once('exit', () => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }))
  return directory
}

/** The arguments are those of `BenchNode`. */
export async function holdfastServer(
  profiles?: string,
  program?: string,
  variables?: Readonly<Record<string, string>>,
): Promise<MeasuredServer & { readonly milvusAddress: string }> {
  const node = new BenchNode(temporaryDirectory(), profiles, program, variables)
  const milvusAddress = await node.start()
  return {
    milvusAddress,
    url: `holdfast://${node.redisAddress}`,
    pid: node.pid,
    cpuUs: () => cpuMicroseconds([node.pid]),
    memoryMib: () => residentMib([node.pid]),
    stop: () => node.stop(),
    [Symbol.asyncDispose]: () => node.stop(),
  }
}

export async function postgresServer(buffersMib: number): Promise<MeasuredServer> {
  const settings = {
    shared_buffers: `${buffersMib}MB`,
    maintenance_work_mem: '512MB',
    max_connections: '150',
    // With the default of 1,000, a backend keeps reopening the files of the tenants' tables.
    max_files_per_process: '16384',
  }
  const { address, pid, stop } = await startPostgres(temporaryDirectory(), settings)
  return processTree(postgresUrl(address), pid, stop)
}

export async function redisServer(): Promise<MeasuredServer> {
  const redis = await startPeer('redis-7.2', { appendonly: 'yes', appendfsync: 'always' })
  return processTree(`redis://${redis.endpoint.host}:${redis.endpoint.port}`, redis.pid, () => redis.stop())
}

function processTree(url: string, pid: number, stop: () => Promise<void>): MeasuredServer {
  return {
    url,
    pid,
    cpuUs: () => processTreeCpuMicroseconds(pid),
    memoryMib: () => processTreeMib(pid),
    stop,
    [Symbol.asyncDispose]: stop,
  }
}

export async function isIdleFor(windowMs: number): Promise<boolean> {
  const busyMs = (): number => cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys, 0)
  const before = busyMs()
  await sleep(windowMs)
  return busyMs() - before <= IDLE_SHARE * windowMs * cpus().length
}

/** Waits until index builds, compaction and other programs have left the host idle for `windowMs`. */
export async function untilIdle(windowMs: number): Promise<void> {
  for (let window = 1; !(await isIdleFor(windowMs)); window++)
    if (window % 20 === 0) console.error('waiting for the host to become idle')
}
