/** Job queues, with type tests of their data. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import type { HoldfastError, Job, JobState, Queue, QueueStats, WorkOptions } from 'holdfast'
import type { Cases } from './suite.ts'

const HOUR_MS = 3_600_000

async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await condition())) await delay(5)
}

function untilCount(queue: Pick<Queue, 'stats'>, name: keyof QueueStats, count: number): Promise<void> {
  return until(async () => (await queue.stats())[name] >= count)
}

async function dataIn(queue: Queue, state: JobState): Promise<unknown[]> {
  const found = []
  for await (const { data } of queue.scan(state)) found.push(data)
  return found
}

/** Options that retry at once, and record the code or message of each error. */
function recording(errors: string[], options: WorkOptions = {}): WorkOptions {
  const onError = (error: unknown) =>
    void errors.push((error as HoldfastError).code ?? (error as Error).message)
  return { backoffMs: () => 0, onError, ...options }
}

/** A worker whose handlers return only when the test tells them to. */
function manualWorker(queue: Queue, options?: WorkOptions) {
  const started: { job: Job; finish: () => void }[] = []
  const errors: string[] = []
  const worker = queue.work(
    (job) => new Promise<void>((finish) => started.push({ job, finish })),
    recording(errors, options),
  )
  const next = async () => {
    await until(() => started.length > 0)
    return started.shift() ?? assert.fail()
  }
  return { worker, next, errors }
}

export const QUEUE_CASES: Cases = {
  'a job commits its effects, its completion and the next job together': async (db) => {
    const rows = await db.tables.create('queue_rows', { dimension: 2, hashTag: 'q' })
    const queue = db.queues.get<{ id: number; text: string }>('{q}:embed')
    const worker = queue.work((job) =>
      db
        .atomic()
        .upsertRows(rows, [{ id: job.data.id, vector: [1, 2] }])
        .enqueue('{q}:next', [job.id, job.data.text, job.attempt, 2n ** 60n])
        .complete(job)
        .commit(),
    )
    // @ts-expect-error the data does not match the queue's type
    db.atomic().enqueue(queue, { id: '1', text: '' })
    const refused = await db.atomic().check('{q}:absent', 1).enqueue(queue, { id: 2, text: '' }).commit()
    const added = await db.atomic().enqueue(queue, { id: 1, text: 'é' }).commit()
    assert(added.ok && !refused.ok)
    await untilCount(queue, 'completed', 1)
    await worker.stop()
    assert.deepEqual(await dataIn(db.queues.get('{q}:next'), 'waiting'), [
      [added.replies[0], 'é', 1, 2n ** 60n],
    ])
    assert.equal(await rows.count(), 1)
    assert.equal(await queue.get(added.replies[0] as string), null)
    assert.deepEqual(await queue.stats(), {
      waiting: 0,
      delayed: 0,
      active: 0,
      failed: 0,
      completed: 1,
      oldestWaitingMs: 0,
    })
  },

  'several workers run each job once, within their concurrency': async (db) => {
    const queue = db.queues.get('{q}:many')
    const all = Array.from({ length: 1_100 }, (_, at) => at)
    const added = all.map((at) => queue.add(at))
    assert.deepEqual(await dataIn(queue, 'waiting'), all)
    const ids = await Promise.all(added)
    const ran: string[] = []
    let [running, most] = [0, 0]
    const handler = async ({ id, data }: Job) => {
      most = Math.max(most, ++running)
      await delay(1)
      ran.push(`${id} ${data as number}`)
      running--
    }
    const workers = [1, 2, 3].map(() => queue.work(handler, { concurrency: 20 }))
    await untilCount(queue, 'completed', all.length)
    await Promise.all(workers.map((worker) => worker.stop()))
    assert.deepEqual(
      ran.sort(),
      ids.map((id, at) => `${id} ${at}`),
    )
    assert(most >= 20 && most <= 60)
  },

  'jobs run by priority, and an idle worker learns of an earlier due time': async (db) => {
    const queue = db.queues.get('{q}:times')
    const runAt = new Date(Date.now() + HOUR_MS)
    const id = await queue.add('later', { runAt })
    for (const priority of [-1, 0, 5]) await queue.add(priority, { priority })
    const ran: unknown[] = []
    const worker = queue.work(({ data }) => ran.push(data))
    await untilCount(queue, 'completed', 3)
    await queue.add('soon', { delayMs: 50 })
    await untilCount(queue, 'completed', 4)
    await worker.stop()
    assert.deepEqual(ran, [5, 0, -1, 'soon'])
    assert.deepEqual(await queue.get(id), {
      id,
      data: 'later',
      state: 'delayed',
      attempt: 0,
      runAt,
      error: null,
    })
  },

  'a job that throws is retried, fails after maxAttempts, and stays until it is retried or removed': async (
    db,
  ) => {
    const queue = db.queues.get('{q}:throws')
    const errors: string[] = []
    const id = await queue.add(null, { maxAttempts: 2 })
    assert.equal(await queue.retry(id), false)
    const worker = queue.work(({ attempt }) => Promise.reject(new Error(`é${attempt}`)), recording(errors))
    await untilCount(queue, 'failed', 1)
    assert.equal((await queue.get(id))?.error, 'é2')
    assert.equal(await queue.retry(id), true)
    await untilCount(queue, 'failed', 1)
    await worker.stop()
    assert.deepEqual(errors, ['é1', 'é2', 'é1', 'é2'])
    assert.deepEqual([await queue.remove(id), await queue.remove(id)], [true, false])
  },

  'a timeout aborts the signal, frees the slot and delays the job by the backoff': async (db) => {
    const queue = db.queues.get('{q}:timeout')
    await Promise.all([queue.add(1), queue.add(2)])
    const { worker, next, errors } = manualWorker(queue, { timeoutMs: 10, backoffMs: () => HOUR_MS })
    const { job } = await next()
    await untilCount(queue, 'delayed', 2)
    await worker.stop()
    assert(job.signal.aborted)
    assert.deepEqual(errors, ['deadlineExceeded', 'deadlineExceeded'])
    await assert.rejects(db.atomic().complete(job).commit(), { code: 'leaseLost' })
  },

  'a return after an unsuccessful commit counts as a throw, even if the commit was not awaited': async (
    db,
  ) => {
    const queue = db.queues.get('{q}:ignored')
    const errors: string[] = []
    await queue.add(null)
    const worker = queue.work(async (job) => {
      const commit = (revision: number | null) =>
        db.atomic().check('{q}:effect', revision).set('{q}:effect', job.attempt).complete(job).commit()
      if (job.attempt === 1) return void commit(1)
      await commit(1)
      if (job.attempt === 3) await commit(null)
    }, recording(errors))
    await untilCount(queue, 'completed', 1)
    await worker.stop()
    assert.deepEqual([errors, await db.keys.get('{q}:effect')], [['checksFailed', 'checksFailed'], '3'])
  },

  'defer uses no attempt, and fail ends the retries': async (db) => {
    const queue = db.queues.get('{q}:defer')
    const id = await queue.add(null)
    const attempts: number[] = []
    const worker = queue.work((job) => (attempts.push(job.attempt) < 3 ? job.defer(5) : job.fail('no')))
    await untilCount(queue, 'failed', 1)
    await worker.stop()
    assert.deepEqual([attempts, (await queue.get(id))?.error], [[1, 1, 1], 'no'])
  },

  'a lease renews until the job is removed, which aborts the signal and fences the commit': async (db) => {
    const queue = db.queues.get('{q}:fenced')
    await queue.add(null)
    const { worker, next, errors } = manualWorker(queue, { leaseMs: 100 })
    const { job, finish } = await next()
    const leaseEndMs = async () => Number(await db.keys.command('HOLDFAST.QWAIT', queue.name, 0, 0))
    const firstEndMs = await leaseEndMs()
    await until(async () => (await leaseEndMs()) > firstEndMs + 100)
    assert(!job.signal.aborted)
    await Promise.all([once(job.signal, 'abort'), queue.remove(job.id)])
    await assert.rejects(db.atomic().set('{q}:never', 1).complete(job).commit(), { code: 'leaseLost' })
    finish()
    await worker.stop()
    assert.deepEqual([errors, await db.keys.has('{q}:never')], [['leaseLost'], false])
  },

  'the job of a dead worker runs again under a higher token': async (db) => {
    const queue = db.queues.get('{q}:dead')
    const id = await queue.add(null)
    const [, , token = 0] = (await db.keys.command('HOLDFAST.QCLAIM', queue.name, 1, 50)) as number[]
    const { worker, next } = manualWorker(queue)
    const { job, finish } = await next()
    assert(job.attempt === 2 && job.token > token)
    await assert.rejects(db.keys.command('HOLDFAST.QCOMPLETE', queue.name, id, token), { code: 'leaseLost' })
    finish()
    await worker.stop()
    assert.equal(await queue.get(id), null)
  },

  'dedupeKey replaces the data of a job until it starts': async (db) => {
    const queue = db.queues.get('{q}:dedupe')
    const add = (data: number) => queue.add(data, { dedupeKey: 'k' })
    const ids = await Promise.all([add(1), add(2)])
    const { worker, next } = manualWorker(queue)
    const { job } = await next()
    assert.deepEqual([job.id, job.id, job.data], [...ids, 2])
    await job.defer(HOUR_MS)
    assert.notEqual(await add(3), job.id)
    await worker.stop({ graceMs: 0 })
    assert.deepEqual([await dataIn(queue, 'delayed'), await dataIn(queue, 'waiting')], [[2], [3]])
  },

  'orderKey holds through delays, retries and failures, and keys take turns': async (db) => {
    const queue = db.queues.get<string>('{q}:order')
    const ran: string[] = []
    for (const data of ['a1', 'a2', 'a3', 'b1', 'b2']) await queue.add(data, { orderKey: data.charAt(0) })
    const first = queue.work(({ data }) => ran.push(data))
    await untilCount(queue, 'completed', 5)
    await first.stop()
    assert.deepEqual(ran.splice(0), ['a1', 'b1', 'a2', 'b2', 'a3'])
    await queue.add('slow', { orderKey: 'a', delayMs: 30 })
    await queue.add('bad', { orderKey: 'a', maxAttempts: 2 })
    await queue.add('urgent', { orderKey: 'a', priority: 9 })
    const second = queue.work(
      ({ data }) => {
        ran.push(data)
        assert.notEqual(data, 'bad')
      },
      recording([], { concurrency: 5, backoffMs: () => 10 }),
    )
    await untilCount(queue, 'completed', 7)
    await second.stop()
    assert.deepEqual(ran, ['slow', 'bad', 'bad', 'urgent'])
  },

  'stop() releases unfinished jobs without using an attempt, and close() waits for handlers': async (
    db,
    reopen,
  ) => {
    const queue = db.queues.get('{q}:stop')
    await queue.add(1, { maxAttempts: 1 })
    const first = manualWorker(queue)
    const aborted = await first.next()
    await first.worker.stop({ graceMs: 1 })
    assert(aborted.job.signal.aborted)
    await queue.add(2)
    const other = await reopen()
    const { job, finish } = await manualWorker(other.queues.get(queue.name)).next()
    const closed = other.close()
    assert.throws(() => other.queues.get(queue.name).work(() => {}), { code: 'closed' })
    await other.keys.set('{q}:last', job.attempt)
    finish()
    await closed
    assert.deepEqual(
      [await db.keys.get('{q}:last'), await queue.get(job.id), await dataIn(queue, 'waiting')],
      ['1', null, [2]],
    )
  },

  'a schedule fires, and an unchanged one writes nothing': async (db) => {
    const queue = db.queues.get('{q}:cron')
    const options = { cron: '* * * * * *', data: 'é' }
    await queue.schedule('tick', options)
    const revision = await db.keys.revision(queue.name)
    await queue.schedule('tick', options)
    assert.equal(await db.keys.revision(queue.name), revision)
    const schedules = await queue.schedules()
    const { worker, next } = manualWorker(queue)
    const { job } = await next()
    await worker.stop({ graceMs: 0 })
    assert.deepEqual(schedules, [{ ...options, name: 'tick', timeZone: 'UTC', nextAt: job.runAt }])
    assert.deepEqual([job.data, await queue.unschedule('tick'), await queue.schedules()], ['é', true, []])
  },

  'invalid jobs, schedules and workers are refused and add nothing': async (db) => {
    const queue = db.queues.get<unknown>('{q}:invalid')
    const invalid = { code: 'parameterInvalid' }
    const times = [
      { delay: 1 },
      { delayMs: -1 },
      { delayMs: '1' },
      { runAt: new Date(Number.NaN) },
      { runAt: new Date(), delayMs: 1 },
    ]
    for (const options of [
      ...times,
      { priority: 0.5 },
      { maxAttempts: 0 },
      { dedupeKey: '' },
      { orderKey: 7 },
    ])
      await assert.rejects(queue.add(1, options as never), invalid)
    for (const data of [undefined, new Map(), JSON.parse('['.repeat(200) + ']'.repeat(200))])
      await assert.rejects(queue.add(data), invalid)
    await assert.rejects(queue.add('é'.repeat(2 ** 19)), { code: 'valueTooLarge' })
    for (const options of [
      { cron: 'often' },
      { cron: '0 0 30 2 *' },
      { cron: '* * * * *', timeZone: 'Mars' },
    ])
      await assert.rejects(queue.schedule('s', { ...options, data: 1 }), invalid)
    for (const options of [{ concurrency: 0 }, { leaseMs: 0 }, { timeoutMs: 2 ** 31 }, { backoffMs: 5 }])
      assert.throws(() => queue.work(() => {}, options as never), invalid)
    assert.throws(() => db.atomic().complete({ id: '1', token: 1 } as never), invalid)
    assert.equal(await db.keys.has(queue.name), false)
  },

  'a batch from a commit or a transaction takes turns with another group and reports to its final job':
    async (db) => {
      const queue = db.queues.get<number | string>('{q}:batch')
      const items = [...Array(300).keys()]
      // @ts-expect-error the final job's data does not match the queue's type
      db.atomic().enqueueBatch(queue, items, { final: true })
      const result = await db
        .atomic()
        .enqueueBatch(queue, items, { final: 'large', group: 'é' })
        .enqueue('{q}:other', 1)
        .commit()
      assert(result.ok && new Set(result.replies).size === 2 && result.replies.length === 2)
      const large = result.replies[0] as string
      await db.transaction(async (tx) =>
        tx.enqueueBatch(queue, ['a', 'bad'], { final: 'small', group: 'small' }),
      )
      const { worker, next } = manualWorker(queue as Queue)
      const ran: Job[] = []
      while (ran.length < 6) {
        const { job, finish } = await next()
        if (ran.push(job) === 6) await queue.configure({ paused: true })
        if (job.data === 'bad') await job.fail('no')
        finish()
      }
      assert.deepEqual(
        ran.map(({ data }) => data),
        [0, 'a', 1, 'bad', 2, 'small'],
      )
      assert.deepEqual(
        [ran[0]?.group, ran[5]?.batch],
        ['é', { total: 2, completed: 1, failed: 1, removed: 0 }],
      )
      assert.deepEqual((await queue.get(large))?.batch, { total: 300, completed: 3, failed: 0, removed: 0 })
      assert.deepEqual([await queue.clear('waiting'), await queue.clear('failed')], [297, 1])
      await queue.addBatch([], { final: 'empty' })
      await queue.configure({ paused: false })
      const { job, finish } = await next()
      assert.deepEqual([job.id, job.batch?.removed], [large, 297])
      finish()
      assert.equal((await next()).job.batch?.total, 0)
      await worker.stop({ graceMs: 0 })
    },

  'configure() merges its options, and invalid limits or batches change nothing': async (db) => {
    const queue = db.queues.get<unknown>('{q}:limits')
    const [rate, invalid] = [{ max: 5, perMs: 100 }, { code: 'parameterInvalid' }]
    await queue.configure({ rate, concurrency: 3 })
    await queue.configure({ concurrency: null, groupConcurrency: 2 })
    for (const options of [
      { rate: 5 },
      { rate: { max: 1 } },
      { concurrency: 0 },
      { groupConcurrency: 1.5 },
      { paused: 1 },
      { pause: true },
    ])
      await assert.rejects(queue.configure({ paused: true, ...options } as never), invalid)
    for (const options of [undefined, {}, { final: 1, dedupeKey: 'k' }, { final: 1, group: '' }])
      await assert.rejects(queue.addBatch([1], options as never), invalid)
    await assert.rejects(queue.addBatch([1, undefined], { final: 1 }), invalid)
    await assert.rejects(queue.clear('completed' as never), invalid)
    assert.deepEqual(await queue.settings(), { rate, concurrency: null, groupConcurrency: 2, paused: false })
    assert.equal((await queue.stats()).waiting, 0)
  },

  'a worker reports a key of another type, and recovers with a job of 1 MiB': async (db) => {
    const queue = db.queues.get('{q}:wrong')
    await db.keys.set(queue.name, 'text')
    await assert.rejects(queue.add(1), { code: 'WRONGTYPE' })
    const { worker, next, errors } = manualWorker(queue)
    await until(() => errors.includes('WRONGTYPE'))
    await db.keys.delete(queue.name)
    const data = 'x'.repeat(2 ** 20 - 2)
    await queue.add(data)
    assert((await next()).job.data === data)
    await worker.stop({ graceMs: 0 })
  },
}
