/**
 * Writers that set a new key with every call, and a record of the log entry that carried each write. That entry decides whether a
 * recovery from quorum loss may lose the write.
 */
import { Buffer } from 'node:buffer'
import { CONTROL_GROUP, type GroupId } from '../../src/base/ids.ts'
import { type Entry, EntryKind, type LogPosition } from '../../src/base/log-entry.ts'
import { type Clock, sleep } from '../../src/env/clock.ts'
import { decodePayload } from '../../src/replica/log/entry-payload.ts'
import type { KvCommand } from '../../src/state/keys/command.ts'
import { decodeCommand } from '../../src/state/keys/command-codec.ts'
import { RedisClient } from '../cluster/redis-client.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import { REDIS_PORT, type SimNode } from '../cluster/sim-node.ts'
import { createSimClock } from '../world/clock.ts'
import type { SimRandom } from '../world/random.ts'

export type UniqueWrite = {
  readonly key: string
  /** Wall times. */
  readonly sentMs: number
  acknowledgedMs: number | null
  /** The last committed entry with the write. A group that no longer has the slot commits a write too, but refuses it. */
  entry: (LogPosition & { readonly group: GroupId }) | null
}

export const KEY_PATTERN = /<w\d+>/
const WRITERS = 4
const PAUSE_MS_MAX = 60
/** A writer gives up on a call after this long, so that a lost group does not stop its writes to the others. */
const CALL_MS_MAX = 300

export class UniqueWrites {
  readonly all = new Map<string, UniqueWrite>()
  readonly #cluster: SimCluster
  readonly #random: SimRandom
  readonly #clock: Clock
  /** The highest index of each group and term that `onCommitted` has seen. */
  readonly #seen = new Map<string, number>()
  #loops: Promise<void>[] = []
  #isStopped = true

  constructor(cluster: SimCluster) {
    this.#cluster = cluster
    this.#random = cluster.random.fork('unique writes')
    this.#clock = createSimClock(cluster.scheduler)
  }

  /** `gateways` returns the nodes that the writers may call. */
  start(gateways: () => readonly SimNode[]): void {
    this.#isStopped = false
    this.#loops = Array.from({ length: WRITERS }, (_, at) => this.#write(`writer-${at}`, gateways))
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#loops)
  }

  /** Call with the entries that any replica hands to its state machine. */
  onCommitted(group: GroupId, entries: readonly Entry[]): void {
    for (const { index, term, kind, payload } of group === CONTROL_GROUP ? [] : entries) {
      if (kind !== EntryKind.command || index <= (this.#seen.get(`${group}/${term}`) ?? 0)) continue
      this.#seen.set(`${group}/${term}`, index)
      const decoded = decodePayload<KvCommand>({ decode: decodeCommand }, Buffer.from(payload))
      for (const command of decoded.kind === 'commands' ? decoded.commands : []) {
        const write = command.kind === 'client' ? this.all.get(command.args[1] ?? '') : undefined
        if (write !== undefined) write.entry = { group, index, term }
      }
    }
  }

  async #write(host: string, gateways: () => readonly SimNode[]): Promise<void> {
    const client = this.#cluster.network.attach(host, createSimClock(this.#cluster.scheduler))
    while (!this.#isStopped) {
      const redis = new RedisClient(client)
      let isUsable = await redis.connect(this.#random.pick(gateways()).host, REDIS_PORT)
      for (let calls = 0; isUsable && calls < 20 && !this.#isStopped; calls++) {
        const write: UniqueWrite = {
          key: `<w${this.all.size}>`,
          sentMs: this.#clock.wallMs(),
          acknowledgedMs: null,
          entry: null,
        }
        this.all.set(write.key, write)
        const reply = await Promise.race([redis.call('SET', write.key, '1'), sleep(this.#clock, CALL_MS_MAX)])
        isUsable = reply?.kind === 'status'
        if (isUsable) write.acknowledgedMs = this.#clock.wallMs()
        await sleep(this.#clock, this.#random.between(1, PAUSE_MS_MAX))
      }
      redis.close()
      await sleep(this.#clock, this.#random.between(1, PAUSE_MS_MAX))
    }
  }
}
