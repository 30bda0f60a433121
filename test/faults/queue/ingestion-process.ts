/** A worker of ingestion.ts. In each round, one chunk and one final job kill the first worker that runs them. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Task } from '../../../sim/checkers/ingestion-oracle.ts'
import { Ingestion } from '../../../sim/library/ingestion.ts'
import { connect, type HoldfastError } from '../../../src/index.ts'

const db = await connect(process.argv[2] ?? assert.fail('the URL is missing'), { deadlineMs: 60_000 })
process.on('disconnect', () => process.exit())
for (const [at, groupConcurrency] of [null, 2].entries()) {
  const pipeline = new Ingestion(groupConcurrency, 0)
  const embed = async ({ round, tenant, chunk }: Task): Promise<void> => {
    process.send?.([at, pipeline.seen.splice(0)])
    await sleep(40)
    const isVictim = at === round % 2 && tenant === 'small' && (chunk === 1 || chunk === null)
    if (isVictim && (await db.keys.set(`victim:${round}:${chunk}`, 1, { onlyIf: 'absent' })))
      process.kill(process.pid, 'SIGKILL')
  }
  db.queues.get<Task>(pipeline.queue).work((job) => pipeline.handle(db, job, () => embed(job.data)), {
    concurrency: 4,
    leaseMs: 1_500,
    backoffMs: () => 50,
    onError: (error) => assert.equal((error as HoldfastError).code, 'leaseLost', error as Error),
  })
}
