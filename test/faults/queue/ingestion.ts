/**
 * Runs two ingestion pipelines on three nodes and three worker processes. Each round kills two workers, and every second round
 * the leader. No limit may be exceeded, the tenants must alternate, and each final job must commit once.
 *
 *   node test/faults/queue/ingestion.ts [--rounds 4]
 */
import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type { Observation } from '../../../sim/checkers/ingestion-oracle.ts'
import { Ingestion } from '../../../sim/library/ingestion.ts'
import { connect } from '../../../src/index.ts'
import { numberOption } from '../../../tools/number-option.ts'
import { startCluster } from '../nemesis/real-cluster.ts'

const RATE_WINDOW_MS = 600
const HANG_TIMEOUT_MS = 120_000

const rounds = numberOption(
  '--rounds',
  parseArgs({ options: { rounds: { type: 'string', default: '4' } } }).values.rounds,
)
const cluster = await startCluster({ nodes: 3 })
const addresses = cluster.endpoints.map(({ host, port }) => `${host}:${port}`)
const db = await connect(`holdfast://${addresses.join()}`, { deadlineMs: 60_000 })
const pipelines = [null, 2].map((groupConcurrency) => new Ingestion(groupConcurrency, RATE_WINDOW_MS))
const workers: ChildProcess[] = []

/** Each worker uses another node. */
function startWorker(address: string): void {
  const worker = fork(new URL('ingestion-process.ts', import.meta.url), [`holdfast://${address}`])
  workers.push(worker)
  worker.on('message', ([at, seen]: [number, Observation[]]) => pipelines[at]?.seen.push(...seen))
  worker.on('exit', (code) => code === null && !worker.killed && startWorker(address))
}

async function untilBacklog(jobs: number): Promise<void> {
  const endMs = performance.now() + HANG_TIMEOUT_MS
  for (const pipeline of pipelines)
    while ((await pipeline.backlog(db)) > jobs) {
      assert(
        workers.every(({ exitCode }) => exitCode === null),
        'a worker has failed',
      )
      assert(performance.now() < endMs, `timed out waiting for ${pipeline.queue}`)
      await sleep(100)
    }
}

try {
  addresses.forEach(startWorker)
  for (let round = 0; round < rounds; round++) {
    await Promise.all(pipelines.map((pipeline) => pipeline.addRound(db)))
    if (round % 2 === 1) {
      await untilBacklog(16)
      const leader = await cluster.leader()
      await leader.kill()
      await leader.start()
    }
    await untilBacklog(0)
  }
  for (const pipeline of pipelines) {
    assert.equal(await pipeline.check(db), 2 * rounds)
    assert(pipeline.seen.length >= 18 * rounds, 'the workers have reported too little')
  }
  const kills = workers.filter(({ signalCode }) => signalCode === 'SIGKILL').length
  assert(kills >= rounds, 'too few workers were killed')
  process.stdout.write(
    `The limits held, the tenants alternated, and ${4 * rounds} final jobs committed once. ` +
      `Worker kills: ${kills}. Leader kills: ${Math.floor(rounds / 2)}.\n`,
  )
} finally {
  for (const worker of workers) worker.kill('SIGKILL')
  await db.close()
  await cluster.destroy()
}
