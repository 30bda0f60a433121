/**
 * Real etcd servers on loopback or in network namespaces, as a single node or a cluster of three, with the defaults of etcd 3.4 unless flags are
 * given.
 */
import assert from 'node:assert/strict'
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { takeFreePorts } from '../../src/drills/demo/free-ports.ts'
import { endProcess } from '../../test/support/end-process.ts'

type Address = { readonly host: string; readonly port: number }
export type RunningEtcd = {
  readonly pids: readonly number[]
  readonly addresses: readonly Address[]
  leader(): Promise<Address>
  kill(index: number): void
  restart(index: number): Promise<void>
  stop(): Promise<void>
}

const HOST = '127.0.0.1'
const START_MS_MAX = 30_000
const POLL_MS = 100

export function etcdMissing(): string | undefined {
  return etcdVersion() === null
    ? 'needs etcd: none is installed (tools/setup-debian.sh bench installs it)'
    : undefined
}

export function etcdVersion(): string | null {
  try {
    return /etcd Version: (\S+)/.exec(execFileSync('etcd', ['--version'], { encoding: 'utf8' }))?.[1] ?? null
  } catch {
    return null
  }
}

/** A member's address, and the command prefix that runs it there under the same process ID. */
type Place = { readonly host: string; readonly launcher: readonly string[] }

export async function startEtcd(
  count: 1 | 3,
  flags: readonly string[] = [],
  placeOf: (index: number) => Place = () => ({ host: HOST, launcher: [] }),
): Promise<RunningEtcd> {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-etcd-'))
  const ports = await takeFreePorts(count * 2)
  const pids = (): readonly number[] =>
    children.map((child) => child.pid ?? assert.fail('etcd did not start'))
  const members = Array.from({ length: count }, (_, at) => {
    const { host, launcher } = placeOf(at)
    const client = { host, port: ports[at * 2] as number }
    return { name: `e${at + 1}`, launcher, client, peer: `http://${host}:${ports[at * 2 + 1]}` }
  })
  const cluster = members.map(({ name, peer }) => `${name}=${peer}`).join(',')
  type Member = (typeof members)[number]
  const launch = ({ name, launcher, client, peer }: Member): ChildProcess =>
    spawn(
      launcher[0] ?? 'etcd',
      [
        ...[...launcher, 'etcd'].slice(1),
        ...['--name', name, '--data-dir', join(directory, name), '--log-level', 'fatal', '--logger', 'zap'],
        ...['--listen-client-urls', `http://${client.host}:${client.port}`],
        ...['--advertise-client-urls', `http://${client.host}:${client.port}`],
        ...['--listen-peer-urls', peer, '--initial-advertise-peer-urls', peer],
        ...['--initial-cluster', cluster, '--initial-cluster-state', 'new'],
        ...flags,
      ],
      { stdio: 'ignore' },
    )
  const children = members.map(launch)
  const kill = (): void => {
    for (const child of children) child.kill('SIGKILL')
  }
  process.once('exit', kill)
  const stop = async (): Promise<void> => {
    process.off('exit', kill)
    await Promise.all(children.map(endProcess))
    await rm(directory, { recursive: true, force: true })
  }
  const leader = (): Promise<Address> => findLeader(members.map(({ client }) => client))
  try {
    await leader()
  } catch (error) {
    await stop()
    throw error
  }
  return {
    pids: pids(),
    addresses: members.map(({ client }) => client),
    leader,
    kill: (index) => void children[index]?.kill('SIGKILL'),
    restart: async (index) => {
      await endProcess(children[index] as ChildProcess)
      children[index] = launch(members[index] as Member)
    },
    stop,
  }
}

async function findLeader(addresses: readonly Address[]): Promise<Address> {
  for (let waitedMs = 0; waitedMs < START_MS_MAX; waitedMs += POLL_MS) {
    for (const address of addresses) if (await isLeader(address)) return address
    await sleep(POLL_MS)
  }
  throw new Error(`etcd has no leader after ${START_MS_MAX} ms`)
}

async function isLeader({ host, port }: Address): Promise<boolean> {
  try {
    const response = await fetch(`http://${host}:${port}/v3/maintenance/status`, {
      method: 'POST',
      body: '{}',
      signal: AbortSignal.timeout(1_000),
    })
    const status = (await response.json()) as { leader?: string; header?: { member_id?: string } }
    return status.leader !== undefined && status.leader === status.header?.member_id
  } catch {
    // Not ready yet; the caller retries until its timeout.
    return false
  }
}
