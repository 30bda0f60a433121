/** A PostgreSQL server from `.programs`, on a free loopback port and in a directory that survives a restart. */
import assert from 'node:assert/strict'
import { execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, existsSync, realpathSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { freePort } from '../../test/compatibility/differential/redis-server.ts'

export type PostgresServer = {
  readonly address: string
  readonly pid: number
  readonly stop: () => Promise<void>
}

const PROGRAMS = join(import.meta.dirname, '../../.programs/pgvector/bin')
const HOST = '127.0.0.1'
const START_MS = 60_000
/** After this, a server that is still shutting down is killed. */
const STOP_MS = 60_000
/** PostgreSQL refuses to run as root. */
const NOBODY = 65_534

const SETTINGS = {
  work_mem: '64MB',
  max_wal_size: '8GB',
  max_parallel_maintenance_workers: Math.max(1, availableParallelism() - 1),
  random_page_cost: 1.1,
  jit: 'off',
  listen_addresses: HOST,
  unix_socket_directories: '',
  log_min_messages: 'fatal',
} as const

const program = (name: string): string => realpathSync(join(PROGRAMS, name))

export function postgresUrl(address: string): string {
  return `postgres://bench@${address}/postgres`
}

/** With `primaryUrl`, the server is a streaming standby of that server. */
export async function startPostgres(
  directory: string,
  settings: Readonly<Record<string, string>>,
  primaryUrl?: string,
): Promise<PostgresServer> {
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
  const flags = Object.entries({ ...SETTINGS, ...settings, port }).map(
    ([name, value]) => `--${name}=${value}`,
  )
  const child = spawn(program('postgres'), ['-D', 'data', ...flags], {
    ...options,
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  await once(child, 'spawn')
  const exited = once(child, 'exit')
  // SIGINT is PostgreSQL's fast shutdown.
  const interrupt = (): boolean => child.kill('SIGINT')
  process.once('exit', interrupt)
  const check = ['-h', HOST, '-p', String(port), '-U', 'bench', '-d', 'postgres']
  const isReady = (): boolean => spawnSync(program('pg_isready'), check).status === 0
  for (const deadline = Date.now() + START_MS; !isReady(); await sleep(100))
    assert(child.exitCode === null && Date.now() < deadline, 'PostgreSQL did not start')
  const stop = async (): Promise<void> => {
    process.off('exit', interrupt)
    interrupt()
    const timer = setTimeout(() => child.kill('SIGKILL'), STOP_MS)
    await exited
    clearTimeout(timer)
  }
  return { address: `${HOST}:${port}`, pid: child.pid as number, stop }
}
