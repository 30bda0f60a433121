/** A worker of exactly-once.ts. A job with a signal makes the first worker that runs it kill or stop itself before the commit. */
import assert from 'node:assert/strict'
import { connect, type HoldfastError } from '../../../src/index.ts'

export type Work = {
  readonly serial: number
  readonly key: string
  readonly signal?: 'SIGKILL' | 'SIGSTOP' | undefined
}

const db = await connect(process.argv[2] ?? assert.fail('the URL is missing'), { deadlineMs: 60_000 })
process.on('disconnect', () => process.exit())
db.queues.get<Work>('{b}:jobs').work(
  async (job) => {
    const { serial, key, signal } = job.data
    if (
      signal !== undefined &&
      (await db.keys.set(`{b}:victim:${serial}`, process.pid, { onlyIf: 'absent' }))
    )
      process.kill(process.pid, signal)
    // The row's ID differs between attempts, so that a second commit would leave a second row.
    await db
      .atomic()
      .command('INCR', `{b}:count:${serial}`)
      .command('RPUSH', `{b}:order:${key}`, serial)
      .upsertRows('rows', [{ id: serial * 100 + job.attempt, vector: [1, serial] }])
      .complete(job)
      .commit()
  },
  {
    concurrency: 16,
    leaseMs: 2_000,
    backoffMs: () => 50,
    onError: (error, job) => process.send?.([(error as HoldfastError).code, job?.id]),
  },
)
