/** Real Redis, Valkey and Kvrocks servers from `.programs`, each on a free loopback port and in a temporary directory. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { endProcess } from '../../support/end-process.ts'
import { canConnect, freePort, type RunningRedis } from '../differential/redis-server.ts'

const BINARIES = {
  'redis-6.2': 'redis-server',
  'redis-7.2': 'redis-server',
  'redis-8': 'redis-server',
  valkey: 'valkey-server',
  kvrocks: 'kvrocks',
} as const
const START_MS = 60_000

export type PeerName = keyof typeof BINARIES

export async function startPeer(
  name: PeerName,
  settings: Readonly<Record<string, string>> = {},
): Promise<RunningRedis> {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-peer-'))
  const endpoint = { host: '127.0.0.1', port: await freePort() }
  const all = {
    bind: endpoint.host,
    port: String(endpoint.port),
    dir: directory,
    ...(name === 'kvrocks' ? {} : { save: '' }),
    ...settings,
  }
  const binary = join(import.meta.dirname, '../../../.programs', name, 'bin', BINARIES[name])
  const flags = Object.entries(all).flatMap(([setting, value]) => [`--${setting}`, value])
  const child = spawn(binary, flags, { stdio: 'ignore', cwd: directory })
  const kill = (): boolean => child.kill('SIGKILL')
  process.once('exit', kill)
  for (const deadline = Date.now() + START_MS; !(await canConnect(endpoint)); await sleep(25))
    assert(child.exitCode === null && Date.now() < deadline, `${name} did not start`)
  const stop = async (): Promise<void> => {
    process.off('exit', kill)
    await endProcess(child)
    await rm(directory, { recursive: true, force: true })
  }
  return { endpoint, pid: child.pid as number, stop }
}
