/** Runs a script that uses the real `connect()` client on a simulated cluster, while virtual time passes. */
import type { Socket } from 'node:net'
import type { ConnectOptions, Database } from '../../../src/api/api.ts'
import type { Emit } from '../../../src/client/host-pool.ts'
import { type Clock, sleep } from '../../../src/env/clock.ts'
import { randomHex } from '../../../src/env/random.ts'
import { connectDatabase } from '../../../src/library/remote/connect.ts'
import { startScenario } from '../../cluster/scenario.ts'
import type { SimCluster, SimClusterOptions } from '../../cluster/sim-cluster.ts'
import { openSimSocket } from '../../library/sim-socket.ts'
import { createSimClock, type SimClock } from '../../world/clock.ts'

export type ConnectScenario = {
  readonly cluster: SimCluster
  /** `hosts` is the part of the URL after the scheme. Default: all nodes. */
  readonly connect: (hosts?: string, options?: ConnectOptions) => Promise<Database>
  readonly wait: (delayMs: number) => Promise<void>
  /** Resets the next connection that receives data, instead of delivering it. */
  readonly loseNextReply: () => void
  /** Delays the next request or reply that contains `text`, and the data behind it on its connection. */
  readonly delayNext: (...delay: Delay) => void
  /** Sets the error of the application's wall clock. */
  readonly skewClock: (skewMs: number) => void
  /** Freezing it pauses the event loop of the client, but not the script. */
  readonly clientClock: SimClock
}

type Delay = readonly [direction: 'request' | 'reply', text: string, delayMs: number]

const HEARTBEAT_MS = 50
/** A longer delay ends like a broken connection, at about the client's deadline. */
const BUSY_MS_MAX = 14_000
const TIMEOUT_MS = 120_000

export async function runConnected(
  options: SimClusterOptions,
  script: (scenario: ConnectScenario) => Promise<void>,
): Promise<void> {
  const { cluster, settle } = await startScenario(options)
  const clock = createSimClock(cluster.scheduler)
  const losses: true[] = []
  const delays: Delay[] = []
  let skewMs = 0
  const clientClock = createSimClock(cluster.scheduler)
  const scenario: ConnectScenario = {
    cluster,
    connect: attachApplication(
      cluster,
      () => losses.pop() ?? false,
      delays,
      () => skewMs,
      undefined,
      clientClock,
    ),
    clientClock,
    skewClock: (ms) => {
      skewMs = ms
    },
    wait: (delayMs) => sleep(clock, delayMs),
    delayNext: (...delay) => void delays.push(delay),
    loseNextReply: () => void losses.push(true),
  }
  await settle('the script ends', script(scenario), TIMEOUT_MS)
}

/** Adds the host `application` to the network, and returns its `connect()`. */
export function attachApplication(
  { scheduler, network, random, nodes }: SimCluster,
  losesData: () => boolean,
  delays: Delay[] = [],
  skewMs: () => number = () => 0,
  emit: Emit = () => {},
  clock: SimClock = createSimClock(scheduler),
): ConnectScenario['connect'] {
  const wallMs = clock.wallMs.bind(clock)
  Object.assign(clock, { wallMs: () => wallMs() + skewMs() })
  const sockets = { clock, network: network.attach('application', clock), losesData }
  const env = { clock, random: () => random.next(), uniqueId: () => randomHex(random, 16) }
  return (hosts = nodes.map(({ host }) => host).join(), options = {}) =>
    connectDatabase(`holdfast://${hosts}`, options, {
      env,
      emit,
      openSocket: (address) => withDelays(openSimSocket(sockets, address), clock, delays),
    })
}

function withDelays(socket: Socket, clock: Clock, delays: Delay[]): Socket {
  const emit = socket.emit.bind(socket)
  const gate = (wanted: Delay[0], deliver: (data: string | Buffer) => boolean) => {
    const held: (string | Buffer)[] = []
    return (data: string | Buffer): boolean => {
      const [direction, text = '', delayMs = 0] = delays[0] ?? []
      if (direction === wanted && data.includes(text)) {
        delays.shift()
        // Empty chunks stand in for the heartbeats of a busy node, without which the client would replace the connection.
        for (let atMs = 0; atMs < Math.min(delayMs, BUSY_MS_MAX); atMs += HEARTBEAT_MS)
          clock.setTimer(atMs, () => emit('data', Buffer.alloc(0)))
        clock.setTimer(delayMs, () => held.splice(0).map((each) => deliver(each)))
      } else if (held.length === 0) return deliver(data)
      held.push(data)
      return true
    }
  }
  const receive = gate('reply', (data) => emit('data', data as Buffer<ArrayBuffer>))
  return Object.assign(socket, {
    write: gate('request', socket.write.bind(socket)),
    emit: (event: string, data: Buffer) => (event === 'data' ? receive(data) : emit(event, data)),
  })
}
