/** Starts and stops the servers, each on a free loopback port and in a directory that survives a restart. */
import assert from 'node:assert/strict'
import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, existsSync, realpathSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { settingsFor } from '../../src/env/nearest-index.ts'
import { canConnect, freePort } from '../../test/compatibility/differential/redis-server.ts'
import { entryPointOf, LATEST_RELEASE } from '../../tools/previous-release.ts'
import { BenchNode } from './bench-node.ts'
import { type DataSet, rawMib } from './data-set.ts'
import type { Store } from './stores.ts'

export type Server = {
  readonly address: string
  readonly redisAddress?: string
  readonly pid: number
  readonly stop: () => Promise<void>
}

const PROGRAMS = join(import.meta.dirname, '../../.programs')
const HOST = '127.0.0.1'
const START_MS = 60_000
/** After this, a server that is still shutting down is killed. */
const STOP_MS = 60_000
/** PostgreSQL refuses to run as root. */
const NOBODY = 65_534
/** An upper bound for a node of pgvector's graph, without its vector, divided by `m`. */
const GRAPH_BYTES_PER_LINK = 75

const POSTGRES_SETTINGS = {
  work_mem: '64MB',
  max_wal_size: '8GB',
  max_parallel_maintenance_workers: Math.max(1, availableParallelism() - 1),
  random_page_cost: 1.1,
  jit: 'off',
  listen_addresses: HOST,
  unix_socket_directories: '',
  log_min_messages: 'fatal',
} as const

/** `profiles` is a directory for CPU profiles of a Holdfast node. */
export async function startServer(
  kind: NonNullable<Store['server']>,
  directory: string,
  data: DataSet,
  profiles: string | undefined,
): Promise<Server> {
  if (kind === 'postgres') return startPostgres(directory, postgresMemory(data))
  if (kind === 'milvus-lite') return startMilvusLite(directory)
  const node = new BenchNode(
    directory,
    profiles,
    kind === 'released' ? entryPointOf(LATEST_RELEASE) : undefined,
  )
  const address = await node.start()
  return { address, redisAddress: node.redisAddress, pid: node.pid, stop: () => node.stop() }
}

/**
 * The table and its index fit in the buffers, and the graph in the memory of its build. Larger settings would count
 * against PostgreSQL: a parallel build allocates all of its memory first, and unused buffers have descriptors.
 */
function postgresMemory(data: DataSet): Readonly<Record<string, string>> {
  const graphMib =
    rawMib(data) + (data.rows * settingsFor(data.dimension).connectivity * GRAPH_BYTES_PER_LINK) / 2 ** 20
  return {
    shared_buffers: `${Math.max(128, Math.ceil(4 * rawMib(data)))}MB`,
    maintenance_work_mem: `${Math.max(64, Math.ceil(graphMib))}MB`,
  }
}

/** With `primaryUrl`, the server is a streaming standby of that server. */
export async function startPostgres(
  directory: string,
  settings: Readonly<Record<string, string>>,
  primaryUrl?: string,
): Promise<Server> {
  const program = (name: string): string => realpathSync(join(PROGRAMS, 'pgvector/bin', name))
  const isRoot = process.getuid?.() === 0
  const options = { cwd: directory, ...(isRoot ? { uid: NOBODY, gid: NOBODY } : {}) }
  if (!existsSync(join(directory, 'data'))) {
    if (isRoot) chownSync(directory, NOBODY, NOBODY)
    const [name, ...words] =
      primaryUrl === undefined
        ? (['initdb', '-U', 'bench', '--auth=trust', '--locale=C'] as const)
        : (['pg_basebackup', '-d', primaryUrl, '--write-recovery-conf', '--checkpoint=fast'] as const)
    await promisify(execFile)(program(name), ['-D', 'data', '--no-sync', ...words], options)
  }
  const port = await freePort()
  const flags = Object.entries({ ...POSTGRES_SETTINGS, ...settings, port }).map(
    ([name, value]) => `--${name}=${value}`,
  )
  const child = spawn(program('postgres'), ['-D', 'data', ...flags], {
    ...options,
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  const check = ['-h', HOST, '-p', String(port), '-U', 'bench', '-d', 'postgres']
  return supervise(child, port, () => spawnSync(program('pg_isready'), check).status === 0)
}

async function startMilvusLite(directory: string): Promise<Server> {
  const port = await freePort()
  const flags = ['server', '--data-dir', directory, '--host', HOST, '--port', String(port)]
  const child = spawn(join(PROGRAMS, 'python-milvus-lite/bin/milvus-lite'), flags, {
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  return supervise(child, port, () => canConnect({ host: HOST, port }))
}

/** Both servers shut down cleanly on SIGINT. */
async function supervise(
  child: ChildProcess,
  port: number,
  isReady: () => boolean | Promise<boolean>,
): Promise<Server> {
  await once(child, 'spawn')
  const exited = once(child, 'exit')
  const interrupt = (): boolean => child.kill('SIGINT')
  process.once('exit', interrupt)
  for (const deadline = Date.now() + START_MS; !(await isReady()); await sleep(100))
    assert(child.exitCode === null && Date.now() < deadline, `${child.spawnfile} did not start`)
  const stop = async (): Promise<void> => {
    process.off('exit', interrupt)
    interrupt()
    const timer = setTimeout(() => child.kill('SIGKILL'), STOP_MS)
    await exited
    clearTimeout(timer)
  }
  return { address: `${HOST}:${port}`, pid: child.pid as number, stop }
}
