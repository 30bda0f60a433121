/**
 * The statistics of the job queues that this node's clients have used since it started. Only a scan of all keys could list
 * every queue. The statistics are read in the background, so a scrape never waits for a quorum.
 *
 * Failure model: a queue that cannot be read has no series until a later read succeeds.
 */
import { type ByteString, bufferToBytes, bytesToBuffer } from '../../base/bytes.ts'
import { showBytes } from '../../base/show-bytes.ts'
import type { QueueView } from '../../dashboard/state.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import { startPeriodicTask } from '../../env/periodic-task.ts'
import { isError, type MapReply } from '../../kv/reply.ts'
import { NAME_BYTES_MAX } from '../../kv/types/queue/queue-limits.ts'
import { countJobs, JOB_STATES, parseStats } from '../../kv/types/queue/queue-stats.ts'
import type { KeySession } from '../../redis/call-handler.ts'
import { type DataRequest, internalCommand, type ParsedCommand } from '../../redis/data-request.ts'
import type { Labels, Metric } from './metrics-text.ts'

const QUEUES_MAX = 1_000
const REFRESH_MS = 5_000
const CONCURRENT_READS = 20

type Tracked = { readonly key: ByteString; readonly db: number; view: QueueView | null }

export class QueueMonitor {
  readonly #queues = new Map<string, Tracked>()
  /** A queue was ignored because of `QUEUES_MAX`, so the next refresh evicts the empty ones. */
  #hasOverflowed = false
  #timer: Timer | null = null

  start(clock: Clock, keys: KeySession): void {
    this.#timer = startPeriodicTask(clock, REFRESH_MS, () => this.#refresh(keys))
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = null
  }

  observe(request: DataRequest): void {
    if (request.kind === 'transaction') for (const command of request.commands) this.observe(command)
    else if (request.info.docs.group === 'queue') this.#track(request)
  }

  views(): readonly QueueView[] {
    return [...this.#queues.values()].flatMap(({ view }) => view ?? [])
  }

  #track({ args: [, name = ''], database: db = 0 }: ParsedCommand): void {
    if (name.length > NAME_BYTES_MAX || this.#queues.has(`${db} ${name}`)) return
    // Copy the name: it is a slice that would keep the whole request in memory.
    const key = bufferToBytes(bytesToBuffer(name))
    if (this.#queues.size < QUEUES_MAX) this.#queues.set(`${db} ${key}`, { key, db, view: null })
    else this.#hasOverflowed = true
  }

  async #refresh(keys: KeySession): Promise<void> {
    const [pending, evictsEmpty] = [[...this.#queues], this.#hasOverflowed]
    this.#hasOverflowed = false
    while (pending.length > 0 && this.#timer !== null) {
      const reads = pending.splice(0, CONCURRENT_READS).map(async ([id, queue]) => {
        const { key, db } = queue
        const reply = await keys.execute(internalCommand(['holdfast.qstats', key], db))
        if (isError(reply)) {
          queue.view = null
          if (reply.text.startsWith('WRONGTYPE')) this.#queues.delete(id)
          return
        }
        const { entries } = reply as MapReply
        const counts = parseStats(entries.flat())
        const isEmpty = countJobs(counts) === 0 && new Map(entries).get('next-ms') === null
        queue.view = { name: showBytes(key), db, ...counts }
        // All counts of a deleted queue are 0.
        if (isEmpty && (evictsEmpty || counts.completed === 0)) this.#queues.delete(id)
      })
      await Promise.all(reads)
    }
  }
}

export function queueMetrics(queues: readonly QueueView[]): readonly Metric[] {
  const labelsOf = ({ name, db }: QueueView): Labels => ({ queue: name, ...(db !== 0 && { db: String(db) }) })
  return [
    {
      name: 'holdfast_queue_jobs',
      kind: 'gauge',
      help: 'Jobs in a queue, by state',
      samples: queues.flatMap((queue) =>
        JOB_STATES.map((state) => ({ labels: { ...labelsOf(queue), state }, value: queue[state] })),
      ),
    },
    {
      name: 'holdfast_queue_completed_total',
      kind: 'counter',
      help: 'Jobs completed since the queue was created, through any node',
      samples: queues.map((queue) => ({ labels: labelsOf(queue), value: queue.completed })),
    },
    {
      name: 'holdfast_queue_oldest_waiting_seconds',
      kind: 'gauge',
      help: 'Longest time for which a job in the queue has been waiting for a worker',
      samples: queues.map((queue) => ({ labels: labelsOf(queue), value: queue.oldestWaitingMs / 1_000 })),
    },
  ]
}
