/**
 * A real redis-server as the reference, on a free loopback port, in a temporary directory and without persistence. It
 * stops with the test.
 */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { createConnection } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { takeFreePorts } from '../../../src/drills/demo/free-ports.ts'

export type Endpoint = { readonly host: string; readonly port: number }
export type RunningServer = { readonly endpoint: Endpoint; stop(): Promise<void> }
export type RunningRedis = RunningServer & { readonly pid: number }

/** Redis 7.2 is the reference, except for the commands of random-newer-commands.ts. */
type Release = '7.2' | '8'

const HOST = '127.0.0.1'
const START_ATTEMPTS = 3
const CONNECT_ATTEMPTS = 600
const CONNECT_PAUSE_MS = 25

export function programOf(release: Release): string {
  return join(import.meta.dirname, `../../../.programs/redis-${release}/bin/redis-server`)
}

/** Returns why the reference server is unavailable, or undefined if it is available. */
export function redisServerMissing(release: Release = '7.2'): string | undefined {
  return existsSync(programOf(release))
    ? undefined
    : `needs redis-server ${release}: run \`bash tools/setup-conda.sh redis-${release}\``
}

export async function startRedisServer(
  extraArguments: readonly string[] = [],
  release: Release = '7.2',
): Promise<RunningRedis> {
  let lastError: unknown
  for (let attempt = 0; attempt < START_ATTEMPTS; attempt++) {
    try {
      return await startOnce(extraArguments, release)
    } catch (error) {
      // Another process may have taken the port since it was found free.
      lastError = error
    }
  }
  throw new Error(`redis-server did not start in ${START_ATTEMPTS} attempts`, { cause: lastError })
}

async function startOnce(extraArguments: readonly string[], release: Release): Promise<RunningRedis> {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-redis-'))
  const port = await freePort()
  const child = spawn(
    programOf(release),
    [
      '--bind',
      HOST,
      '--port',
      String(port),
      '--dir',
      directory,
      '--save',
      '',
      '--appendonly',
      'no',
      // SORT ALPHA compares bytes, and a blocking command times out within 2 ms.
      '--locale-collate',
      'C',
      '--hz',
      '500',
      ...extraArguments,
    ],
    { stdio: 'ignore' },
  )
  const exited = new Promise<void>((resolve) => child.once('exit', () => resolve()))
  // A test that fails with an uncaught exception must not leak its server.
  const kill = (): void => {
    child.kill('SIGKILL')
  }
  process.once('exit', kill)
  const stop = async (): Promise<void> => {
    process.off('exit', kill)
    kill()
    await exited
    await rm(directory, { recursive: true, force: true })
  }
  try {
    await untilConnected({ host: HOST, port }, child)
    assert(child.pid !== undefined)
    return { endpoint: { host: HOST, port }, pid: child.pid, stop }
  } catch (error) {
    await stop()
    throw error
  }
}

async function untilConnected(endpoint: Endpoint, child: ChildProcess): Promise<void> {
  for (let attempt = 0; attempt < CONNECT_ATTEMPTS; attempt++) {
    if (child.exitCode !== null) throw new Error(`redis-server exited with code ${child.exitCode}`)
    if (await canConnect(endpoint)) return
    await new Promise((resolve) => setTimeout(resolve, CONNECT_PAUSE_MS))
  }
  throw new Error(`redis-server does not answer on port ${endpoint.port}`)
}

export function canConnect(endpoint: Endpoint): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createConnection(endpoint.port, endpoint.host)
    socket.once('connect', () => {
      socket.destroy()
      resolve(true)
    })
    socket.once('error', () => resolve(false))
  })
}

export async function freePort(): Promise<number> {
  return (await takeFreePorts(1))[0] as number
}
