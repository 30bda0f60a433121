/** One interface to each queue, with the settings that its documentation recommends for throughput. */
import assert from 'node:assert/strict'
import type { EventEmitter } from 'node:events'
import { connect, type Job } from '../../src/connect.ts'
import { requirePeer } from '../application/servers.ts'

export type Payload = { readonly addedAtMs: number; readonly text: string }
export type RunningQueue = {
  /** Resolves when the job is durable. */
  add(data: Payload): Promise<unknown>
  /** Waits until the handled jobs are recorded as complete. */
  close(): Promise<void>
}
/** Starts a producer and a worker, each with its own connections. */
export type Driver = (url: string, name: string, handle: (data: Payload) => void) => Promise<RunningQueue>

export const CONCURRENCY = 50
/** A connection for each producer, so that their commits can share syncs. */
const POOL_SIZE = CONCURRENCY

function fail(error: unknown): never {
  throw error
}

/** With `isExactlyOnce`, each job commits a new key together with its completion. */
export const holdfast =
  (isExactlyOnce: boolean): Driver =>
  async (url, name, handle) => {
    const [producer, consumer] = [await connect(url), await connect(url)]
    const queue = producer.queues.get<Payload>(name)
    const run = async (job: Job<Payload>): Promise<void> => {
      handle(job.data)
      if (isExactlyOnce)
        assert((await consumer.atomic().set(`{${name}}:${job.id}`, 'done').complete(job).commit()).ok)
    }
    consumer.queues.get<Payload>(name).work(run, { concurrency: CONCURRENCY, onError: fail })
    return { add: (data) => queue.add(data), close: () => consumer.close().then(() => producer.close()) }
  }

type BullClient = EventEmitter & {
  add(name: string, data: Payload, options: object): Promise<unknown>
  waitUntilReady(): Promise<unknown>
  close(): Promise<void>
}

export const bullMq: Driver = async (url, name, handle) => {
  const { Queue, Worker } = requirePeer('bullmq') as Record<
    'Queue' | 'Worker',
    new (
      ...args: unknown[]
    ) => BullClient
  >
  const { hostname, port } = new URL(url)
  const options = { connection: { host: hostname, port: Number(port) }, concurrency: CONCURRENCY }
  const queue = new Queue(name, options)
  const worker = new Worker(name, async ({ data }: { data: Payload }) => handle(data), options).on(
    'error',
    fail,
  )
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()])
  return {
    add: (data) => queue.add('job', data, { removeOnComplete: true }),
    close: () => worker.close().then(() => queue.close()),
  }
}

type Graphile = {
  readonly Logger: new (factory: () => (level: string, message: string) => void) => object
  run(options: object): Promise<{ stop(): Promise<void> }>
  makeWorkerUtils(
    options: object,
  ): Promise<{ addJob(name: string, data: Payload): Promise<unknown>; release(): Promise<void> }>
}

export const graphileWorker: Driver = async (connectionString, name, handle) => {
  const graphile = requirePeer('graphile-worker') as Graphile
  const logger = new graphile.Logger(() => (level, message) => level === 'error' && fail(new Error(message)))
  const options = { connectionString, logger, maxPoolSize: POOL_SIZE }
  const runner = await graphile.run({
    ...options,
    concurrency: CONCURRENCY,
    noHandleSignals: true,
    taskList: { [name]: handle },
    preset: { worker: { localQueue: { size: 500 }, completeJobBatchDelay: 50, failJobBatchDelay: 50 } },
  })
  const producer = await graphile.makeWorkerUtils(options)
  return {
    add: (data) => producer.addJob(name, data),
    close: () => runner.stop().then(() => producer.release()),
  }
}

type Boss = EventEmitter & {
  start(): Promise<unknown>
  stop(): Promise<void>
  createQueue(name: string, options: object): Promise<void>
  send(name: string, data: Payload): Promise<unknown>
  work(name: string, options: object, handle: (jobs: { data: Payload }[]) => Promise<void>): Promise<unknown>
}

/** One worker takes batches. NOTIFY shortens the delay, but serialises the producers' commits. */
export const pgBoss =
  (notify: boolean): Driver =>
  async (connectionString, name, handle) => {
    const { PgBoss } = requirePeer('pg-boss') as { PgBoss: new (options: object) => Boss }
    const producer = new PgBoss({ connectionString, max: POOL_SIZE }).on('error', fail)
    const consumer = new PgBoss({ connectionString, useListenNotify: notify }).on('error', fail)
    await producer.start()
    await producer.createQueue(name, { notify, partition: true })
    await consumer.start()
    const options = {
      batchSize: 500,
      burstWhenBatchFull: true,
      pollingIntervalSeconds: 0.5,
      notifyPollingIntervalSeconds: 0.5,
    }
    await consumer.work(name, options, async (jobs) => jobs.forEach((job) => handle(job.data)))
    return {
      add: (data) => producer.send(name, data),
      close: () => consumer.stop().then(() => producer.stop()),
    }
  }
