/**
 * The load of a failover drill: key writes, vector inserts and strong searches, each by a caller of its own through the failover
 * logic of `holdfast/client`. It records every acknowledged write, to check it afterwards.
 */

import type { Request } from '../../client/call.ts'
import { SYSTEM_ENV } from '../../client/client-env.ts'
import { Failover } from '../../client/failover.ts'
import type { Endpoint } from '../../client/host-health.ts'
import { classifyMilvus } from '../../client/milvus-errors.ts'
import { DEFAULT_POLICY } from '../../client/policy.ts'
import { classifyRedis } from '../../client/redis-errors.ts'
import { RequestIds } from '../../client/request-ids.ts'
import { Callers } from './callers.ts'
import { type DrillNode, LOOPBACK } from './drill-cluster.ts'
import type { Audit, Traffic } from './drill-plan.ts'
import { KeyHost } from './key-host.ts'
import { VectorHost } from './vector-host.ts'

/** The time between two requests of one caller, and so the resolution of a gap. */
const THINK_MS = 5
const BATCH = 1_000
/**
 * The deadline is longer than a restore takes. The backoff is short, so that the client's own pauses do not inflate the
 * measured downtime.
 */
const POLICY = { ...DEFAULT_POLICY, deadlineMs: 120_000, backoffMaxMs: 50, ejectMaxMs: 1_000 }

export type RunningLoad = {
  readonly callers: Callers
  /** Closes the callers, and reports them. */
  readonly stop: () => Traffic
}

/** The numbers of the keys and rows whose writes were acknowledged. */
export type Written = { readonly keys: number[]; readonly rows: number[] }

export class Workload {
  readonly #keyHosts: readonly KeyHost[]
  readonly #vectorHosts: readonly VectorHost[]
  readonly #keys: Failover<KeyHost>
  readonly #vectors: Failover<VectorHost>
  readonly #ids = new RequestIds()
  #next = 0
  #retries = 0

  constructor(nodes: readonly DrillNode[]) {
    this.#keyHosts = nodes.map(({ id, ports }) => new KeyHost(id, { host: LOOPBACK, port: ports.redis }))
    this.#vectorHosts = nodes.map(
      ({ id, ports }) => new VectorHost(id, { host: LOOPBACK, port: ports.milvus }),
    )
    const emit = (name: string): void => {
      if (name === 'retry') this.#retries += 1
    }
    const failover = <Host extends Endpoint>(hosts: readonly Host[]): Failover<Host> =>
      new Failover({ hosts, policy: POLICY, ...SYSTEM_ENV, emit })
    this.#keys = failover(this.#keyHosts)
    this.#vectors = failover(this.#vectorHosts)
  }

  get usesAllHosts(): boolean {
    return [...this.#keys.states, ...this.#vectors.states].every(({ isEjected }) => !isEjected)
  }

  async preload(keys: number, vectors: number): Promise<Written> {
    const numbers = (length: number): number[] => Array.from({ length }, () => this.#next++)
    const written = { keys: numbers(keys), rows: numbers(vectors) }
    for (const batch of batches(written.keys))
      await this.#write(['MSET', ...batch.flatMap((key) => [keyName(key), '1'])])
    await this.#onVectors('idempotent', (host) => host.createCollection())
    for (const batch of batches(written.rows)) await this.#onVectors('once', (host) => host.insert(batch))
    return written
  }

  /**
   * Whether every node can serve a search. Nodes load the collection in the background, and a node is a hot standby only
   * after it has finished.
   */
  async canSearchEverywhere(): Promise<boolean> {
    const results = await Promise.allSettled(this.#vectorHosts.map((host) => host.search()))
    return results.every(({ status }) => status === 'fulfilled')
  }

  start(written: Written): RunningLoad {
    const calls = {
      key: async () => {
        const key = this.#next++
        await this.#write(['INCR', keyName(key)])
        written.keys.push(key)
      },
      insert: async () => {
        const row = this.#next++
        await this.#onVectors('once', (host) => host.insert([row]))
        written.rows.push(row)
      },
      search: () => this.#onVectors('read', (host) => host.search()),
    }
    const callers = new Callers(THINK_MS)
    this.#retries = 0
    for (const [kind, call] of Object.entries(calls)) callers.add(() => callers.time(kind, call))
    const stop = (): Traffic => {
      const { calls: requests, failedCalls: failed, pausesMs } = callers.close()
      // A gap lasts from the end of one request to the end of the next.
      const gapOf = (kind: keyof typeof calls): number => THINK_MS + (pausesMs[kind] ?? 0)
      const gaps = { keyGapMs: gapOf('key'), insertGapMs: gapOf('insert'), searchGapMs: gapOf('search') }
      return { ...gaps, requests, retries: this.#retries, failed }
    }
    return { callers, stop }
  }

  /**
   * Counts lost and duplicated writes. Each key was set to 1 or incremented once, so a higher value means that a write was
   * applied twice.
   */
  async audit({ keys, rows }: Written): Promise<Audit> {
    let [lostWrites, doubledWrites] = [0, 0]
    for (const batch of batches(keys)) {
      const send = (host: KeyHost): Promise<unknown> => host.send(['MGET', ...batch.map(keyName)])
      const values = await this.#keys.run({ operation: 'MGET', kind: 'read', send, classify: classifyRedis })
      for (const value of values as readonly (string | null)[]) {
        if (value === null) lostWrites += 1
        else if (value !== '1') doubledWrites += 1
      }
    }
    for (const batch of batches(rows))
      lostWrites += batch.length - (await this.#onVectors('read', (host) => host.count(batch)))
    return { lostWrites, doubledWrites }
  }

  close(): void {
    for (const part of [this.#keys, this.#vectors, ...this.#keyHosts, ...this.#vectorHosts]) part.close()
  }

  async #write(words: readonly string[]): Promise<void> {
    const id = this.#ids.next()
    const send = (host: KeyHost): Promise<unknown> => host.send([...id.words(), ...words])
    await this.#keys
      .run({ operation: 'a key write', kind: 'once', send, classify: classifyRedis })
      .finally(() => id.release())
  }

  #onVectors<Result>(
    kind: Request<VectorHost, Result>['kind'],
    send: (host: VectorHost) => Promise<Result>,
  ): Promise<Result> {
    return this.#vectors.run({ operation: 'a vector request', kind, send, classify: classifyMilvus })
  }
}

function keyName(number: number): string {
  return `drill:${number}`
}

function* batches(numbers: readonly number[]): Iterable<readonly number[]> {
  for (let start = 0; start < numbers.length; start += BATCH) yield numbers.slice(start, start + BATCH)
}
