/** `db.queues`: the handles of queues. */

import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import { checkOptions, invalidArgument } from '../../api/arguments.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { JobState, Queue, Queues, ScheduleInfo, ScheduleOptions } from '../../api/queue-types.ts'
import type { ReadOptions } from '../../api/value-types.ts'
import { parseId } from '../../state/keys/types/queue/job-ids.ts'
import { BATCH_JOBS_MAX, SCHEDULE_NAME_BYTES_MAX } from '../../state/keys/types/queue/queue-limits.ts'
import {
  JOB_STATES,
  parseFailure,
  parseSettings,
  parseStats,
  type ScheduleReply,
  statOf,
} from '../../state/keys/types/queue/queue-stats.ts'
import { abortable, droppable, signalOf, withoutSignal } from '../abortable.ts'
import { AtomicBuilder } from '../atomic.ts'
import type { HandleTransport } from '../handle-policy.ts'
import { decodeReply, encodeArgument } from '../keys.ts'
import { awaitedByStep } from '../migrations/running-step.ts'
import { refuseAbbreviation } from '../time-zones.ts'
import { trace, traced } from '../tracing.ts'
import { outside } from '../transactions/callback-context.ts'
import { CLOSED, type NodeTransport } from '../transport.ts'
import type { BatchingTransport } from './add-batches.ts'
import { nextTickMs } from './cron.ts'
import { Isolation } from './isolation.ts'
import {
  addCommand,
  checkText,
  encodeData,
  encodeJobOptions,
  encodeSettings,
  hasCode,
  type JobReply,
  jobInfoOf,
  parseData,
  type QueueCall,
  queueCall,
  readOutlook,
} from './queue-calls.ts'
import { JobWorker } from './worker.ts'

export type QueueHandles = {
  readonly queues: Queues
  /** Stops all workers and refuses new ones. Null if none is running. */
  readonly stopWorkers: () => Promise<unknown> | null
}

/** Workers use `node`, which bypasses the commit order of `transport`, so that claims and commits do not wait for each other. */
export function createQueues(
  transport: BatchingTransport & HandleTransport,
  node: NodeTransport,
): QueueHandles {
  const workers = new Set<JobWorker>()
  const isolation = new Isolation()
  let isClosing = false
  const get = (name: string): Queue<unknown> => ({
    ...traced<Omit<Queue<unknown>, 'work'>>(
      'queue',
      {
        ...createQueue(transport, checkText('the name of a queue', name)),
        name,
        async add(data, options) {
          const command = addCommand(name, data, withoutSignal(options)).map(encodeArgument)
          // Send a job with a signal on its own, because an abort could not remove it from a batch of adds.
          const reply = signalOf(options)
            ? droppable(transport, options).call('command', command)
            : transport.addJob(command)
          return decodeReply(await awaitedByStep(reply)) as string
        },
      },
      name,
    ),
    work(handler, options = {}) {
      if (isClosing) throw new HoldfastError(CLOSED)
      const worker = outside(
        () => new JobWorker(node, name, handler, options, { isolation, policy: transport.policy }),
      )
      workers.add(worker)
      void worker.stopped.then(() => workers.delete(worker))
      return worker
    },
  })
  return {
    queues: { get: get as Queues['get'] },
    stopWorkers() {
      isClosing = true
      return workers.size === 0 ? null : Promise.all([...workers].map((worker) => worker.stop()))
    },
  }
}

function createQueue(
  transport: HandleTransport,
  queue: string,
): Omit<Queue<unknown>, 'name' | 'add' | 'work'> {
  const call = queueCall(transport, queue)
  const reader = (options?: ReadOptions): QueueCall => queueCall(abortable(transport, options), queue)
  return {
    async addBatch(items, options) {
      const result = await new AtomicBuilder(transport)
        .enqueueBatch(queue, items, withoutSignal(options))
        .commit({ signal: signalOf(options) })
      assert(result.ok, 'a commit without checks has failed a check')
      return result.replies[0] as string
    },
    async configure(options) {
      const args = encodeSettings(options)
      if (args.length > 0) await call('qconfigure', ...args)
    },
    settings: async (options) => parseSettings(await reader(options)('qstats')),
    clear: (state) => clear(call, state),
    async get(id: string, options?: ReadOptions) {
      const job = await reader(options)<JobReply | null>('qget', checkText('the ID', id))
      return job === null ? null : jobInfoOf(job)
    },
    async *scan(state: JobState, options?: ReadOptions) {
      checkState(state)
      const readPage: QueueCall = (...args) => trace('queue.scan', queue, () => reader(options)(...args))
      for await (const job of listJobs(readPage, state, () => reader(options)('qstats'))) {
        signalOf(options)?.throwIfAborted()
        yield jobInfoOf(job)
      }
    },
    retry: async (id) => (await call('qretry', checkText('the ID', id))) === 1,
    remove: async (id) => (await call('qremove', checkText('the ID', id))) === 1,
    stats: async (options) => parseStats(await reader(options)('qstats')),
    schedule: (name, options) => schedule(call, name, options),
    unschedule: async (name) => (await call('qunschedule', checkText('the name', name))) === 1,
    async schedules(options) {
      const found = []
      for await (const reply of list<ScheduleReply>(reader(options), 'schedules'))
        found.push(scheduleInfoOf(reply))
      return found
    },
  }
}

function checkState(state: JobState): void {
  if (!JOB_STATES.includes(state))
    throw invalidArgument("the state must be 'waiting', 'delayed', 'active' or 'failed'")
}

async function clear(call: QueueCall, state: JobState): Promise<number> {
  checkState(state)
  let [cursor, total] = ['0', 0]
  do {
    const [next, removed]: [string, number] = await call('qclear', state, cursor)
    total += removed
    cursor = next
  } while (cursor !== '0')
  return total
}

/**
 * Lists the jobs in a state, up to those that existed at the start. The listing would otherwise never end if the caller
 * retried or added a job for each one that it reads.
 */
async function* listJobs(
  call: QueueCall,
  state: JobState,
  readStats: () => Promise<unknown[]>,
): AsyncGenerator<JobReply> {
  const stats = await readStats()
  const lastId = statOf(stats, 'last-id') || Infinity
  let remaining = state === 'failed' ? statOf(stats, state) : Infinity
  for await (const job of list<JobReply>(call, state)) {
    if (remaining-- === 0) return
    if (parseId(job[0]).id <= lastId) yield job
  }
}

async function* list<Item>(call: QueueCall, state: string): AsyncGenerator<Item> {
  let cursor = '0'
  do {
    const [next, items]: [string, Item[]] = await call('qlist', state, cursor, BATCH_JOBS_MAX)
    yield* items
    cursor = next
  } while (cursor !== '0')
}

function scheduleInfoOf(reply: ScheduleReply): ScheduleInfo<unknown> {
  const [name, cron, timeZone, nextMs, text, words = [], failure] = reply
  const [attempts, priority, group] = ['attempts', 'priority', 'group'].map((option) =>
    words.find((_, at) => at % 2 === 1 && words[at - 1] === option),
  )
  return {
    name,
    cron,
    timeZone,
    data: parseData(text),
    nextAt: new Date(nextMs),
    ...(attempts && { maxAttempts: Number(attempts) }),
    ...(priority && { priority: Number(priority) }),
    ...(group && { group }),
    ...(failure && { failure: parseFailure(failure) }),
  }
}

async function schedule(call: QueueCall, name: string, options: ScheduleOptions<unknown>): Promise<void> {
  checkOptions('schedule()', options, ['cron', 'timeZone', 'data', 'maxAttempts', 'priority', 'group'])
  checkText('the name', name, SCHEDULE_NAME_BYTES_MAX)
  const [cron, timeZone] = [checkText('cron', options.cron), checkText('timeZone', options.timeZone ?? 'UTC')]
  refuseAbbreviation(timeZone)
  const job = [encodeData(options.data), ...encodeJobOptions(options)]
  // Use the cluster's time, because this host's clock may be wrong.
  const nextMs = await nextTickMs(cron, timeZone, (await readOutlook(call)).timeMs)
  if (nextMs === null) throw invalidArgument(`the cron pattern '${cron}' has no next time`)
  await call('qschedule', name, cron, timeZone, nextMs, ...job).catch(async (error: unknown) => {
    // An unchanged schedule must succeed on a full disk, because applications declare theirs at every start. The node
    // refuses the command before it compares them, so compare here.
    if (hasCode(error, 'diskFull') && (await hasSchedule(call, name, [cron, timeZone, ...job].map(String))))
      return
    throw error
  })
}

async function hasSchedule(call: QueueCall, name: string, definition: readonly string[]): Promise<boolean> {
  for await (const [stored, cron, timeZone, , data, options = []] of list<ScheduleReply>(call, 'schedules'))
    if (stored === name) return isDeepStrictEqual([cron, timeZone, data, ...options], definition)
  return false
}
