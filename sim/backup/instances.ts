/**
 * Instances of one node with `restore-if-empty`, on hosts that share a backup location and a virtual clock. Each runs the product's takeover
 * and node, and has a client that inserts rows with generated IDs.
 */
import assert from 'node:assert/strict'
import type { Database } from '../../src/api/api.ts'
import { Cancellation } from '../../src/base/cancellation.ts'
import { storageError } from '../../src/base/errors/errors.ts'
import { type Clock, sleep } from '../../src/env/clock.ts'
import type { ObjectStore } from '../../src/env/object-store.ts'
import { randomHex } from '../../src/env/random.ts'
import { connectDatabase } from '../../src/library/remote/connect.ts'
import { takeOver } from '../../src/server/backup/handover/take-over.ts'
import { START_ATTEMPTS_MAX, startsAgain, type Takeover } from '../../src/server/backup/lease/takeover.ts'
import { type BackupOptions, NO_SCHEDULE } from '../../src/server/backup/service/backup-options.ts'
import { startNode } from '../../src/server/node/node.ts'
import type { World } from '../../src/server/node/node-options.ts'
import { IDENTITY_FILE, RESTORING_FILE } from '../../src/storage/identity.ts'
import { createSimCluster, type SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode, SimProgram } from '../cluster/sim-node.ts'
import { failureOf } from '../library/application.ts'
import { openSimSocket } from '../library/sim-socket.ts'
import { createSimObjectStore } from '../object-store/object-store.ts'
import { createSimClock } from '../world/clock.ts'
import { SYNC_COMPRESSION } from './sync-compression.ts'

const SEGMENT_BYTES = 64 * 1024
/** The virtual time after which a wait fails. */
const WAIT_MS = 120_000

export type Row = { readonly id: number; readonly name: string }
export type Acknowledged = Row & { readonly timeMs: number }

/** One process. */
export type Instance = {
  readonly name: string
  readonly node: SimNode
  /** See `StartRequest.isRestart`. */
  isRestart: boolean
  takeover: Takeover | null
  /** When its start completed. */
  servingMs: number | null
  startFailure: Error | null
  isDead: boolean
  db: Database | null
  readonly acknowledged: Acknowledged[]
}

export type StoreCall = { readonly instance: Instance; readonly operation: string; readonly name: string }

export type InstancesOptions = {
  readonly seed: string | number
  readonly dataGroups?: number
  readonly backup?: Partial<BackupOptions>
  readonly allowsNoPassword?: boolean
}

export class Instances {
  readonly cluster: SimCluster
  readonly bucket = createSimObjectStore()
  readonly all: Instance[] = []
  /** The time that a request takes to reach the store, and that its response takes to return. */
  latencyMs: (call: StoreCall) => number = () => 10
  /** Called when a process sends a request. It may throw to fail the request. */
  onCall: (call: StoreCall) => void = () => {}
  /** Keeps a request from reaching the store until the promise resolves. */
  beforeArrival: (call: StoreCall) => Promise<void> | null = () => null
  /** The clock of the store and of the clients, which no fault affects. */
  readonly clock: Clock
  readonly #backup: Partial<BackupOptions>
  #connects = 0

  constructor({ seed, dataGroups = 1, backup = {}, allowsNoPassword = true }: InstancesOptions) {
    this.cluster = createSimCluster({
      seed,
      nodes: 3,
      remembersFrames: false,
      clock: { skewMsMax: 2_000, driftPerMillionMax: 20_000 },
      node: {
        join: [],
        dataGroups,
        allowsNoPassword,
        logSegmentBytes: SEGMENT_BYTES,
        isStandalone: true,
        scrubIntervalMs: 3_600_000,
      },
    })
    this.clock = createSimClock(this.cluster.scheduler)
    this.#backup = backup
  }

  get nowMs(): number {
    return this.cluster.scheduler.nowMs
  }

  /** Starts a process on a free host, by default on an empty directory. */
  start(node = this.cluster.nodes.find(({ isUp }) => !isUp) as SimNode, keepsDirectory = false): Instance {
    if (!keepsDirectory) node.wipe([])
    const name = `${node.host}.${this.all.length}`
    const instance: Instance = {
      name,
      node,
      isRestart: false,
      takeover: null,
      servingMs: null,
      startFailure: null,
      isDead: false,
      db: null,
      acknowledged: [],
    }
    this.all.push(instance)
    node.start(async (world, options) => {
      for (let attempt = 1; ; attempt++) {
        try {
          return await this.#program(instance)(world, options)
        } catch (error) {
          instance.takeover?.lease.close()
          if (startsAgain(error) && attempt < START_ATTEMPTS_MAX) continue
          instance.startFailure = error as Error
          throw error
        }
      }
    })
    return instance
  }

  /** Starts a process that inherits the directory of a dead one, as the other processes of a shared directory do. */
  restart({ node }: Instance): Instance {
    return Object.assign(this.start(node, true), { isRestart: true })
  }

  /** Starts a process, and waits until it serves. */
  async deploy(node?: SimNode, keepsDirectory = false): Promise<Instance> {
    const instance = this.start(node, keepsDirectory)
    await this.until(
      `${instance.name} starts`,
      () => instance.servingMs !== null || instance.startFailure !== null,
    )
    if (instance.startFailure !== null) {
      this.kill(instance)
      throw instance.startFailure
    }
    await this.settle(this.connect(instance))
    return instance
  }

  kill(instance: Instance): void {
    if (instance.isDead) return
    instance.isDead = true
    instance.node.crash('reset', false)
    // Closing rejects the calls in progress, and fails itself if the connection is lost.
    void Promise.allSettled([instance.db?.close()])
  }

  /** Stops the process gracefully. Rejects as `close()` does. */
  async stop(instance: Instance): Promise<void> {
    try {
      await instance.node.running?.stop()
    } finally {
      this.clock.setTimer(0, () => this.kill(instance))
    }
  }

  async connect(instance: Instance): Promise<void> {
    const { clock, cluster } = this
    // A client whose first attempt has failed connects again, and the network attaches each name only once.
    const host = `client-${instance.name}.${this.#connects++}`
    const random = cluster.random.fork(host)
    const sockets = {
      clock,
      network: cluster.network.attach(host, createSimClock(cluster.scheduler)),
      losesData: () => false,
    }
    const env = { clock, random: () => random.next(), uniqueId: () => randomHex(random, 16) }
    const transport = {
      env,
      openSocket: (address: Parameters<typeof openSimSocket>[1]) => openSimSocket(sockets, address),
    }
    const db = await connectDatabase(
      `holdfast://${instance.node.host}`,
      { onLog: () => {}, deadlineMs: 3_000 },
      transport,
    )
    if (instance.isDead) await db.close()
    else instance.db = db
  }

  tableOf({ db }: Instance): ReturnType<typeof createTable> {
    return createTable(db ?? assert.fail('the instance has no client'))
  }

  /** Inserts a row, and records it if it is acknowledged. */
  async insert(instance: Instance): Promise<Row> {
    const name = `${instance.name}@${this.nowMs}`
    const rows = await this.tableOf(instance)
    const id = (await rows.insert([{ name }]))[0] as number
    // The host may have started another process, to which the client has reconnected.
    if (!instance.isDead) instance.acknowledged.push({ id, name, timeMs: this.nowMs })
    return { id, name }
  }

  /** Makes calls until the process ends. By default they insert rows. */
  async keepCalling(
    instance: Instance,
    pauseMs: () => number,
    call = (): Promise<unknown> => this.insert(instance),
  ): Promise<void> {
    while (!instance.isDead) {
      try {
        if (instance.servingMs !== null) await (instance.db === null ? this.connect(instance) : call())
      } catch (error) {
        if (!instance.isDead) failureOf(error)
      }
      await sleep(this.clock, pauseMs())
    }
  }

  async rowsOf(instance: Instance): Promise<readonly Row[]> {
    const rows = await this.tableOf(instance)
    const found: Row[] = []
    for await (const { id, name } of rows.scan()) found.push({ id, name } as Row)
    return found
  }

  until(what: string, condition: () => boolean): Promise<void> {
    return this.cluster.runUntil(what, condition, WAIT_MS)
  }

  /** Lets time pass until the promise has settled. */
  async settle<Result>(promise: Promise<Result>): Promise<Result> {
    let isSettled = false
    void Promise.allSettled([promise]).then(() => {
      isSettled = true
    })
    await this.until('a call settles', () => isSettled)
    return promise
  }

  #program(instance: Instance): SimProgram {
    // The Raft checkers must see one log from its first entry.
    return async ({ makeRaft: _checked, ...world }, options) => {
      const open = async (): Promise<ObjectStore> => this.#connectStore(instance, world.clock)
      // The product stages a restore in a subdirectory, and discards it after a crash.
      if (!(await world.disk.exists(IDENTITY_FILE))) await clear(world)
      const takeover = await takeOver(
        { ...world, replaceData: (fill) => clear(world).then(() => fill(world)) },
        {
          source: { store: await open(), codec: { compression: SYNC_COMPRESSION, key: null } },
          previousKey: null,
          nodeId: options.nodeId,
          wanted: null,
          login: options,
          isRestart: instance.isRestart,
          logSegmentBytes: SEGMENT_BYTES,
          onProgress: () => {},
        },
      )
      instance.takeover = takeover
      const backup = {
        ...NO_SCHEDULE,
        to: 'sim://objects',
        archive: { intervalMs: 1_000 },
        ...this.#backup,
        takeover,
      }
      const backups = {
        stores: { open },
        compression: SYNC_COMPRESSION,
        fileIds: async () => [instance.name],
      }
      const node = await startNode({ ...world, backups }, { ...options, backup })
      instance.servingMs = this.nowMs
      return node
    }
  }

  /** A request takes effect even if its process is frozen or dead by then. Only a running process gets the response, and `close` rejects the open requests. */
  #connectStore(instance: Instance, processClock: Clock): ObjectStore {
    const store = this.bucket.connect()
    const closed = new Cancellation()
    const transfer = async <Result>(
      operation: string,
      name: string,
      request: () => Promise<Result>,
    ): Promise<Result> => {
      const call = { instance, operation, name }
      await sleep(processClock, 0)
      this.onCall(call)
      await sleep(this.clock, this.latencyMs(call))
      await this.beforeArrival(call)
      const response = request()
      await Promise.allSettled([response])
      if (instance.isDead) await new Promise(() => {})
      await sleep(processClock, this.latencyMs(call))
      return response
    }
    const send: typeof transfer = (operation, name, request) =>
      new Promise((resolve, reject) => {
        closed.throwIfAborted()
        const abort = (): void => reject(closed.reason as Error)
        closed.addEventListener('abort', abort)
        void transfer(operation, name, request)
          .then(resolve, reject)
          .then(() => closed.removeEventListener('abort', abort))
      })
    return {
      location: store.location,
      put: (name, bytes, condition) => send('put', name, () => store.put(name, bytes, condition)),
      get: (name, range) => send('get', name, () => store.get(name, range)),
      head: (name) => send('head', name, () => store.head(name)),
      list: (prefix, page) => send('list', prefix, () => store.list(prefix, page)),
      delete: (names) => send('delete', names[0] ?? '', () => store.delete(names)),
      probe: () => send('probe', '', () => createSimObjectStore().connect().probe()),
      close: async () => closed.abort(storageError('cancelled', { message: 'the store is closed' })),
    }
  }
}

function createTable(db: Database) {
  return db.tables.create('rows', { id: 'auto', schema: { name: 'string' } })
}

async function clear({ disk, engines }: Pick<World, 'disk' | 'engines'>): Promise<void> {
  for (const name of [IDENTITY_FILE, RESTORING_FILE]) if (await disk.exists(name)) await disk.remove(name)
  for (const name of await disk.list(''))
    await (name.includes('.') || name === 'fence' ? disk.remove(name) : disk.removeDirectory(name))
  for (const name of await engines.list()) await engines.destroy(name)
}
