/**
 * A process that shares the data directory in its first argument, with the options in its second. It executes the commands on
 * its standard input, and ends on any failed call.
 */
import assert from 'node:assert/strict'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { open } from '../../../src/index.ts'

const [dataDir = '', options = '{}'] = process.argv.slice(2)
const db = await open({ dataDir, shared: true, ...JSON.parse(options) })
const report = (line: string): Promise<unknown> =>
  new Promise((resolve) => process.stdout.write(`${line}\n`, resolve))
const stopped = new AbortController()
let load: Promise<void> | undefined

async function runLoad(): Promise<void> {
  const queue = db.queues.get<string>('jobs')
  const rows = await db.tables.create('rows', { id: 'auto', dimension: 2, schema: { name: 'string' } })
  queue.work((job) => db.atomic().command('HINCRBY', 'done', job.data, 1).complete(job).commit(), {
    concurrency: 2,
    leaseMs: 5_000,
    // On a slow host, a takeover can outlast a lease.
    onError: (error) =>
      void report(
        (error as { code?: string }).code === 'leaseLost' ? 'leaseLost' : `failed ${String(error)}`,
      ),
  })
  for (let round = 1; !stopped.signal.aborted; round++) {
    const name = `${process.pid}:${round}`
    const [own, common] = await Promise.all([
      db.keys.increment(`counter:${process.pid}`),
      db.keys.increment('counter'),
      queue.add(name, { maxAttempts: 100 }),
      rows.insert([{ vector: [1, round], name }]),
    ])
    assert.equal(own, round)
    await report(`acknowledged ${name} ${common}`)
    await sleep(1)
  }
}

await report('open')
for await (const command of createInterface(process.stdin)) {
  if (command === 'exit') process.exit()
  else if (command === 'increment') await report(`counted ${await db.keys.increment('counter')}`)
  else if (command === 'load') load = runLoad()
  else {
    assert.equal(command, 'stop')
    stopped.abort()
    await load
    await report('stopped')
  }
}
stopped.abort()
await load
await db.close()
