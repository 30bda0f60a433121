/**
 * The simulated network: named hosts, TCP between them, and its faults. It is deterministic: latency, packet
 * boundaries and faults come from `random`, and ordering from the scheduler.
 *
 * It keeps TCP's guarantees: the bytes of an open connection arrive once and in order, unless a link is set
 * to corrupt them. Everything else can fail: connections are refused, reset, stalled or left half-open, and a
 * dead host is silent.
 */
import assert from 'node:assert/strict'
import {
  type Address,
  type Connection,
  type ConnectOptions,
  type Listener,
  type Network,
  NetworkFault,
} from '../../src/env/network.ts'
import type { Random } from '../../src/env/random.ts'
import type { Gate } from '../world/clock.ts'
import { eventTag, type Scheduler } from '../world/scheduler.ts'
import { SimConnection } from './network-connection.ts'
import { DEFAULT_CONDITIONS, Link, type LinkConditions } from './network-link.ts'

const SYN = eventTag('network.syn')
const SYN_ANSWER = eventTag('network.synAnswer')
const CONNECT_TIMEOUT = eventTag('network.connectTimeout')

/** The initial SYN retransmission delay, which doubles after each attempt. */
const SYN_RETRY_MS = 1_000
const FIRST_EPHEMERAL_PORT = 32_768
const LAST_PORT = 65_535
const OWN_NAMES: ReadonlySet<string> = new Set(['127.0.0.1', '::1', 'localhost'])
const WILDCARDS: ReadonlySet<string> = new Set(['0.0.0.0', '::'])

/**
 * What peers see when a process is killed. A kernel closes or resets its sockets; a dead host sends nothing.
 */
export type DeathNotice = 'close' | 'reset' | 'nothing'

export interface SimNetwork {
  /** Returns the network for the process behind `gate` on `host`, and brings that host up. */
  attach(host: string, gate: Gate): Network
  /**
   * Closes every socket of the host's process. With 'nothing', the host itself is down until the next
   * `attach`: open connections hang and new ones time out. Kill the process's clock first.
   */
  kill(host: string, notice: DeathNotice): void
  /** Sets the conditions of the link in this direction only. */
  setLink(from: string, to: string, conditions: Partial<LinkConditions>): void
  /** Blocks traffic from `from` to `to` until `unblock`. Open connections stall and new ones time out. */
  block(from: string, to: string): void
  unblock(from: string, to: string): void
  /** Blocks both directions between hosts of different groups. Hosts in no group stay connected. */
  partition(groups: readonly (readonly string[])[]): void
  /** Restores the link's initial conditions. */
  restoreLink(from: string, to: string): void
  /** Unblocks every link and restores its initial conditions. */
  heal(): void
  /** Like `heal`, for the links that `isHealed` selects. */
  healBetween(isHealed: (from: string, to: string) => boolean): void
  /** Resets both ends of every connection between the two hosts. */
  reset(left: string, right: string): void
  /** Resets the ends on `forgetful`. The ends on `other` notice only when they send. */
  halfOpen(forgetful: string, other: string): void
  /**
   * Makes open connections between the two hosts drop all packets for good, as when a NAT forgets them. New connections
   * work. `share` is the probability that a connection is affected.
   */
  silence(left: string, right: string, share: number): void
  /** The number of open connections with an end on this host. */
  connectionCount(host: string): number
  /** The bytes that all connections in this direction have delivered so far. */
  deliveredBytes(from: string, to: string): number
}

export type SimNetworkOptions = {
  readonly scheduler: Scheduler
  readonly random: Random
  /** The default for links that `setLink` has not changed. */
  readonly conditions?: Partial<LinkConditions>
}

export function createSimNetwork(options: SimNetworkOptions): SimNetwork {
  return new Fabric(options)
}

type Machine = {
  readonly host: string
  /** Null while the host is down or its process is dead. */
  process: { readonly gate: Gate; readonly listeners: Map<number, SimListener> } | null
  isUp: boolean
  readonly connections: Map<SimConnection, { readonly peerHost: string }>
  nextPort: number
}

type SimListener = {
  readonly address: Address
  readonly onConnection: (connection: Connection) => void
}

class Fabric implements SimNetwork {
  readonly #scheduler: Scheduler
  readonly #random: Random
  readonly #conditions: LinkConditions
  readonly #machines = new Map<string, Machine>()
  readonly #links = new Map<string, Link>()

  constructor(options: SimNetworkOptions) {
    this.#scheduler = options.scheduler
    this.#random = options.random
    this.#conditions = { ...DEFAULT_CONDITIONS, ...options.conditions }
  }

  attach(host: string, gate: Gate): Network {
    assert(!OWN_NAMES.has(host) && !WILDCARDS.has(host), `${host} is not a valid name for a simulated host`)
    const machine = this.#machine(host)
    assert(machine.process === null, `${host} has a running process: kill it first`)
    const process = { gate, listeners: new Map<number, SimListener>() }
    machine.process = process
    machine.isUp = true
    const isAlive = (): boolean => machine.process === process && gate.state !== 'killed'
    return {
      listen: (address, onConnection) => this.#listen(machine, address, onConnection, isAlive),
      connect: (address, options) => this.#connect(machine, gate, address, options, isAlive),
    }
  }

  kill(host: string, notice: DeathNotice): void {
    const machine = this.#machine(host)
    machine.process = null
    machine.isUp = notice !== 'nothing'
    const finalPacket = notice === 'close' ? 'fin' : notice === 'reset' ? 'reset' : null
    for (const connection of [...machine.connections.keys()]) connection.vanish(finalPacket)
    machine.connections.clear()
  }

  setLink(from: string, to: string, conditions: Partial<LinkConditions>): void {
    const link = this.#link(from, to)
    link.conditions = { ...link.conditions, ...conditions }
  }

  block(from: string, to: string): void {
    this.#link(from, to).block()
  }

  unblock(from: string, to: string): void {
    this.#link(from, to).unblock()
  }

  partition(groups: readonly (readonly string[])[]): void {
    for (const group of groups) {
      for (const other of groups) {
        if (group === other) continue
        for (const from of group) for (const to of other) this.block(from, to)
      }
    }
  }

  restoreLink(from: string, to: string): void {
    this.#link(from, to).conditions = this.#conditions
  }

  heal(): void {
    this.healBetween(() => true)
  }

  healBetween(isHealed: (from: string, to: string) => boolean): void {
    for (const link of this.#links.values()) {
      if (!isHealed(link.from, link.to)) continue
      link.conditions = this.#conditions
      if (link.isBlocked) link.unblock()
    }
  }

  reset(left: string, right: string): void {
    for (const connection of this.#connectionsBetween(left, right)) connection.fail('ECONNRESET')
    for (const connection of this.#connectionsBetween(right, left)) connection.fail('ECONNRESET')
  }

  halfOpen(forgetful: string, other: string): void {
    for (const connection of this.#connectionsBetween(forgetful, other)) connection.fail('ECONNRESET')
  }

  silence(left: string, right: string, share: number): void {
    for (const connection of this.#connectionsBetween(left, right))
      if (this.#random.next() < share) connection.silence()
  }

  connectionCount(host: string): number {
    return this.#machine(host).connections.size
  }

  deliveredBytes(from: string, to: string): number {
    return this.#links.get(`${from}>${to}`)?.deliveredBytes ?? 0
  }

  #machine(host: string): Machine {
    let machine = this.#machines.get(host)
    if (machine === undefined) {
      machine = { host, process: null, isUp: false, connections: new Map(), nextPort: FIRST_EPHEMERAL_PORT }
      this.#machines.set(host, machine)
    }
    return machine
  }

  #link(from: string, to: string): Link {
    const name = `${from}>${to}`
    let link = this.#links.get(name)
    if (link === undefined) {
      link = new Link(from, to, this.#conditions)
      this.#links.set(name, link)
    }
    return link
  }

  #connectionsBetween(host: string, peerHost: string): SimConnection[] {
    const found: SimConnection[] = []
    for (const [connection, about] of this.#machine(host).connections) {
      if (about.peerHost === peerHost) found.push(connection)
    }
    return found
  }

  async #listen(
    machine: Machine,
    address: Address,
    onConnection: (connection: Connection) => void,
    isAlive: () => boolean,
  ): Promise<Listener> {
    if (!isAlive()) return new Promise(() => undefined)
    const { process } = machine
    assert(process !== null)
    const { listeners } = process
    const isOwn = address.host === machine.host || OWN_NAMES.has(address.host) || WILDCARDS.has(address.host)
    const what = `listen on ${address.host}:${address.port}`
    if (!isOwn) throw new NetworkFault(what, 'EADDRNOTAVAIL')
    if (listeners.has(address.port)) throw new NetworkFault(what, 'EADDRINUSE')
    const port = address.port === 0 ? this.#freePort(machine, listeners) : address.port
    const listener = { address: { host: address.host, port }, onConnection }
    listeners.set(port, listener)
    return {
      address: listener.address,
      close: async () => {
        if (listeners.get(port) === listener) listeners.delete(port)
      },
    }
  }

  #freePort(machine: Machine, listeners: ReadonlyMap<number, SimListener>): number {
    for (let tries = FIRST_EPHEMERAL_PORT; tries <= LAST_PORT; tries++) {
      const port = this.#takePort(machine)
      if (!listeners.has(port)) return port
    }
    throw new NetworkFault('listen on any port', 'EADDRINUSE')
  }

  #takePort(machine: Machine): number {
    const port = machine.nextPort
    machine.nextPort = port === LAST_PORT ? FIRST_EPHEMERAL_PORT : port + 1
    return port
  }

  #connect(
    machine: Machine,
    gate: Gate,
    address: Address,
    options: ConnectOptions,
    isAlive: () => boolean,
  ): Connection {
    assert(options.timeoutMs > 0)
    const peerHost = OWN_NAMES.has(address.host) ? machine.host : address.host
    const localPort = this.#takePort(machine)
    const connection = this.#open(machine, gate, peerHost, address, (client) =>
      this.#accept(client, machine, peerHost, address.port, localPort),
    )
    if (!isAlive()) {
      machine.connections.delete(connection)
      return connection
    }
    connection.expectHandler()
    this.#scheduler.after(options.timeoutMs, CONNECT_TIMEOUT, () => {
      if (connection.isConnecting) gate.deliver(() => connection.isConnecting && connection.fail('ETIMEDOUT'))
    })
    this.#sendSyn(connection, gate, machine.host, peerHost, address.port, SYN_RETRY_MS)
    return connection
  }

  #open(
    machine: Machine,
    gate: Gate,
    peerHost: string,
    remote: Address,
    onOpenArrived: (connection: SimConnection) => boolean,
  ): SimConnection {
    const connection = new SimConnection(remote, {
      scheduler: this.#scheduler,
      random: this.#random,
      gate,
      out: this.#link(machine.host, peerHost),
      back: this.#link(peerHost, machine.host),
      isPeerMachineUp: () => this.#machine(peerHost).isUp,
      onOpenArrived,
      onGone: (gone) => machine.connections.delete(gone),
    })
    machine.connections.set(connection, { peerHost })
    return connection
  }

  #sendSyn(
    connection: SimConnection,
    gate: Gate,
    from: string,
    to: string,
    port: number,
    retryMs: number,
  ): void {
    const out = this.#link(from, to)
    const back = this.#link(to, from)
    let isAnswered = false
    const answer = (act: () => void): void => {
      this.#scheduler.after(back.latencyMs(this.#random, 0), SYN_ANSWER, () => {
        if (back.isBlocked || !connection.isConnecting) return
        isAnswered = true
        act()
      })
    }
    this.#scheduler.after(out.latencyMs(this.#random, 0), SYN, () => {
      if (out.isBlocked || !connection.isConnecting) return
      const machine = this.#machines.get(to)
      if (machine === undefined) return answer(() => gate.deliver(() => connection.fail('ENOTFOUND')))
      if (!machine.isUp) return
      const isRefused = out.conditions.refusesConnections || machine.process?.listeners.has(port) !== true
      if (isRefused) answer(() => gate.deliver(() => connection.fail('ECONNREFUSED')))
      else answer(() => connection.open())
    })
    this.#scheduler.after(retryMs, SYN, () => {
      if (isAnswered || !connection.isConnecting) return
      this.#sendSyn(connection, gate, from, to, port, retryMs * 2)
    })
  }

  /** Handles the first packet of `client`. Returns false if the listener is gone. */
  #accept(client: SimConnection, from: Machine, host: string, port: number, clientPort: number): boolean {
    const machine = this.#machine(host)
    const { process } = machine
    const listener = process?.listeners.get(port)
    if (process === null || listener === undefined || process.gate.state === 'killed') return false
    const remote = { host: from.host, port: clientPort }
    const connection = this.#open(machine, process.gate, from.host, remote, () =>
      assert.fail('only clients open connections'),
    )
    connection.accept(client)
    process.gate.deliver(() => {
      connection.expectHandler()
      listener.onConnection(connection)
    })
    return true
  }
}
