/**
 * etcd in the partial-failure benchmark, with its default settings and its own Go client (etcd-client/main.go).
 *
 * Links use the drills' relays. etcd has no disk interface to wrap, so strace delays its fsync and fdatasync calls. Each instance
 * of the application has three callers that write and one that reads, as with Holdfast.
 */
import assert from 'node:assert/strict'
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { INSTANCES } from '../../src/cli/drill/application-load.ts'
import { Callers, CheckedCounter, sumAudits } from '../../src/cli/drill/callers.ts'
import type { Audit } from '../../src/cli/drill/drill-plan.ts'
import { SLOW_SYNC_MS } from '../../src/cli/drill/fault-cluster.ts'
import { type RelayOptions, TcpRelay } from '../../src/cli/drill/tcp-relay.ts'
import { DEFAULT_POLICY } from '../../src/client/policy.ts'
import type { Address } from '../../src/env/network.ts'
import { showAddress } from '../../src/runtime/options/value-kinds.ts'
import { endProcess } from '../../test/support/end-process.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { etcdMissing, startEtcd } from '../stores/etcd-server.ts'
import type { System } from './partial-faults.ts'

const CLIENT = join(PROJECT_ROOT, '.programs/etcd-client')
const MEMBERS = [0, 1, 2]
const WRITERS = 3
const HUNG_SYNC_MS = 1_000_000

type Call = (operation: 'put' | 'get', key: string) => Promise<number>

export function etcdSystem(): System {
  assert.equal(etcdMissing(), undefined)
  execFileSync('go', ['build', '-buildvcs=false', '-o', CLIENT], {
    cwd: join(import.meta.dirname, 'etcd-client'),
    stdio: 'inherit',
  })
  return async (fault, measure) => {
    if (fault.kind === 'clock' || fault.kind === 'hung-control-leader') return null
    const links = new Links()
    const etcd = await startEtcd(
      3,
      [],
      fault.kind === 'broken-link' ? (...args) => links.relayPeer(...args) : undefined,
    )
    const callers = new Callers()
    const clients: ChildProcess[] = []
    const tracers: ChildProcess[] = []
    try {
      const listed = fault.kind === 'silent' ? etcd.addresses.slice(0, fault.addresses) : []
      const relays = await Promise.all(listed.map((target) => links.start(target)))
      const endpoints = fault.kind === 'silent' ? relays.map(({ address }) => address) : etcd.addresses
      const audit = startLoad(callers, () => startClient(endpoints, clients))
      return await measure({
        callers,
        inject: async () => {
          const { port } = await etcd.leader()
          const leader = etcd.addresses.findIndex((address) => address.port === port)
          const follower = (leader + 1) % MEMBERS.length
          if (fault.kind === 'silent') for (const relay of relays) relay.silenceOpenConnections()
          else if (fault.kind === 'broken-link') links.cut(leader, follower)
          else if (fault.kind === 'slow-leader')
            tracers.push(await delaySyncs(etcd.pids[leader] as number, SLOW_SYNC_MS))
          else tracers.push(await delaySyncs(etcd.pids[follower] as number, HUNG_SYNC_MS))
        },
        repair: async () => {
          links.restore()
          await Promise.all(tracers.map(endProcess))
        },
        audit,
      })
    } finally {
      callers.close()
      await Promise.all([...clients, ...tracers].map(endProcess))
      links.close()
      await etcd.stop()
    }
  }
}

/** Returns the audit. The version of a key counts its writes, so each key is a counter. */
function startLoad(callers: Callers, connect: () => Call): () => Promise<Audit> {
  const counters = new Map<string, CheckedCounter>()
  for (let instance = 0; instance < INSTANCES; instance++) {
    const call = connect()
    for (let writer = 0; writer < WRITERS; writer++) {
      const [key, counter] = [`${instance}/${writer}`, new CheckedCounter()]
      counters.set(key, counter)
      callers.add(() => callers.time('put', () => counter.increment(() => call('put', key))))
    }
    callers.add(() => callers.time('get', () => call('get', `${instance}/0`)))
  }
  return async () => {
    const call = connect()
    return sumAudits(
      await Promise.all([...counters].map(async ([key, counter]) => counter.audit(await call('get', key)))),
    )
  }
}

function startClient(endpoints: readonly Address[], running: ChildProcess[]): Call {
  const words = [`-timeout=${DEFAULT_POLICY.deadlineMs}ms`, ...endpoints.map(showAddress)]
  const child = spawn(CLIENT, words, { stdio: ['pipe', 'pipe', 'inherit'] })
  running.push(child)
  const replies: PromiseWithResolvers<number>[] = []
  createInterface({ input: child.stdout }).on('line', (line) => {
    const { id, version, error } = JSON.parse(line) as { id: number; version: number; error?: string }
    if (error === undefined) replies[id]?.resolve(version)
    else replies[id]?.reject(new Error(error))
  })
  return (operation, key) => {
    const reply = Promise.withResolvers<number>()
    child.stdin.write(`${JSON.stringify({ id: replies.push(reply) - 1, operation, key })}\n`)
    return reply.promise
  }
}

/** Delays the syncs of a process until the returned tracer ends. */
async function delaySyncs(pid: number, delayMs: number): Promise<ChildProcess> {
  const syncs = 'fsync,fdatasync'
  const flags = [`--trace=${syncs}`, `--inject=${syncs}:delay_exit=${delayMs}ms`, '--output=/dev/null']
  const tracer = spawn('strace', ['--follow-forks', `--attach=${pid}`, ...flags])
  await once(tracer, 'spawn')
  assert.match(String(await once(tracer.stderr, 'data')), /attached/)
  return tracer
}

/** The relays of one cluster. */
class Links {
  readonly #relays: TcpRelay[] = []
  /** The relay of each pair of members, by `FROM>TO`. */
  readonly #peers = new Map<string, TcpRelay>()

  async start(target: RelayOptions['target']): Promise<TcpRelay> {
    const relay = await TcpRelay.start({ target })
    this.#relays.push(relay)
    return relay
  }

  /**
   * All peers dial a member at the one address that it advertises. A relay at that address finds the dialling process, and passes
   * the connection to the relay of that pair.
   */
  async relayPeer(to: number, address: Address, pids: () => readonly number[]): Promise<Address> {
    for (const from of MEMBERS) this.#peers.set(`${from}>${to}`, await this.start(address))
    // A connection has no owner if its process has already closed it.
    const route = (client: Socket): Address =>
      this.#peers.get(`${pids().indexOf(ownerOf(client))}>${to}`)?.address ?? address
    return (await this.start(route)).address
  }

  cut(one: number, other: number): void {
    for (const pair of [`${one}>${other}`, `${other}>${one}`]) (this.#peers.get(pair) as TcpRelay).cut()
  }

  restore(): void {
    for (const relay of this.#peers.values()) relay.restore()
  }

  close(): void {
    for (const relay of this.#relays) relay.close()
  }
}

/** The ID of the process at the other end of a loopback connection, or NaN. */
function ownerOf({ remotePort = 0, localPort = 0 }: Socket): number {
  const filter = `sport = :${remotePort} and dport = :${localPort}`
  return Number(/pid=(\d+)/.exec(execFileSync('ss', ['-Htnp', filter], { encoding: 'utf8' }))?.[1])
}
