/**
 * An application that embeds Holdfast and ends abruptly in the middle of its work. exits.ts runs it with a `Plan` as JSON.
 * After each acknowledged batch it prints the database's number and how many rows that database holds.
 */

import { existsSync, readdirSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { BroadcastChannel, isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'
import { type Collection, type Database, HoldfastError, open } from '../../../src/index.ts'
import { createPolicy } from '../../../src/library/handle-policy.ts'
import { CallRouter } from '../../../src/library/handle-transport.ts'
import { NodeThread } from '../../../src/library/node-thread.ts'
import { createTables } from '../../../src/library/tables/tables.ts'
import { EXIT_CODE, FAULT_CHANNEL, LOADED_ROWS, type Plan, rowsFrom, vectorOf } from './plan.ts'

type Opened = Pick<Database, 'close'> & { readonly tables: Omit<Database['tables'], 'relate'> }

const BATCH_ROWS = 20
const SEARCHERS = 8

const plan = (isMainThread ? JSON.parse(process.argv[2] as string) : workerData) as Plan
const failures: Promise<void>[] = []

if (isMainThread && plan.thread !== 'main') {
  // Without an error listener, the worker's uncaught exception becomes the main thread's.
  const worker = new Worker(new URL(import.meta.url), { workerData: plan })
  worker.on('message', () => void end([]))
  worker.on('exit', (code) => {
    process.exitCode = code
  })
} else {
  const databases = await startWork()
  await sleep(plan.delayMs)
  if (plan.thread === 'mainAboveWorker') parentPort?.postMessage('end')
  else void end(databases)
}

async function end(databases: readonly Opened[]): Promise<void> {
  writeSync(1, `ending ${Date.now()}\n`)
  const error = new Error('planned ending')
  switch (plan.ending) {
    case 'exit':
      return process.exit(EXIT_CODE)
    case 'rejection':
      throw error
    case 'exception':
      return queueMicrotask(() => {
        throw error
      })
    case 'fatal':
      new BroadcastChannel(FAULT_CHANNEL).postMessage(null)
      await Promise.all(failures)
      await Promise.all(databases.map((db) => db.close()))
      return process.exit(EXIT_CODE)
  }
}

/** Resolves when the planned activity is under way. */
async function startWork(): Promise<readonly Opened[]> {
  const opening = Promise.all(
    plan.dataDirs.map((dataDir) => (plan.ending === 'fatal' ? openFaulty(dataDir) : open({ dataDir }))),
  )
  if (plan.activity === 'open') {
    await until(() => plan.dataDirs.some((dataDir) => existsSync(join(dataDir, '.lock-holder'))))
    return []
  }
  const databases = await opening
  await Promise.all(databases.map(work))
  return databases
}

async function openFaulty(dataDir: string): Promise<Opened> {
  const failure = Promise.withResolvers<void>()
  failures.push(failure.promise)
  const thread = new NodeThread(new URL('faulty-node.ts', import.meta.url), ({ message }) => {
    if (message.includes('fatal error')) failure.resolve()
  })
  await thread.call('start', { dataDir })
  return {
    tables: createTables(new CallRouter(thread, createPolicy({}))),
    close: () => thread.close(),
  }
}

async function work(db: Opened, number: number): Promise<void> {
  const collection = db.tables.get('rows')
  const insert = async (batch: number): Promise<void> => {
    const first = LOADED_ROWS + batch * BATCH_ROWS
    await collection.insert(rowsFrom(first, BATCH_ROWS))
    writeSync(1, `acknowledged ${number} ${first + BATCH_ROWS}\n`)
  }
  await insert(0)
  await search(collection, 0)
  // Detect the build phase from the index directory, which exits.ts has removed beforehand. A build first writes an empty index,
  // and writes the final `.index` file last.
  const indexes = join(plan.dataDirs[number] as string, 'indexes')
  if (plan.activity === 'build') return until(() => readdirSync(indexes).length > 0)
  if (plan.activity === 'check')
    return until(() => readdirSync(indexes).some((name) => name.includes('.index')))
  if (plan.activity === 'load') return repeat((round) => insert(round + 1))
  for (let searcher = 0; searcher < SEARCHERS; searcher++) void repeat((round) => search(collection, round))
  if (plan.activity === 'close') void db.close()
}

function search(collection: Collection, id: number): Promise<unknown> {
  return collection.search(vectorOf(id), { limit: 10 })
}

/** Resolves after the first round, and continues until the database is closed or fails as planned. */
async function repeat(step: (round: number) => Promise<unknown>): Promise<void> {
  await step(0)
  const continueRounds = async (): Promise<never> => {
    for (let round = 1; ; round++) await step(round)
  }
  continueRounds().catch((error: unknown) => {
    const isPlanned = error instanceof HoldfastError && /is closed|planted fault/.test(error.message)
    if (!isPlanned) throw error
  })
}

async function until(isDone: () => boolean): Promise<void> {
  while (!isDone()) await sleep(5)
}
