/**
 * The worker thread that holds and searches collection views (server/collections/view/view-host.ts). It
 * handles messages in order, so a read sees every batch sent before it.
 *
 * Failure model: a failed read gets an error reply. Any other exception ends the thread; its owner starts
 * another and reloads the views.
 */
import { mkdirSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { parentPort, workerData } from 'node:worker_threads'
import { createIndexBuilder } from '../env-node/nearest-index/index-builder.ts'
import { createUsearchIndexes } from '../env-node/nearest-index/usearch-index.ts'
import { createNodeLogger } from '../env-node/node-logger.ts'
import { SegmentIndexes } from '../server/collections/view/segment-indexes.ts'
import { ViewHost } from '../server/collections/view/view-host.ts'
import { cancellationCheck } from './cancellation-flags.ts'
import type {
  CollectionsThreadData,
  FromCollectionsThread,
  ToCollectionsThread,
} from './collections-thread.ts'

/** Between two looks at what is worth an index. */
const LOOK_MS = 250
/** An answer waits for others only so long. */
const ANSWER_MS_MAX = 1

type Question = Extract<ToCollectionsThread, { readonly call: 'ask' }>

const { directory, cancellations, diskAvailable } = workerData as CollectionsThreadData
mkdirSync(directory, { recursive: true })
// Of indexes that were being built when the last thread or process ended.
for (const name of readdirSync(directory)) if (name.endsWith('.tmp')) rmSync(join(directory, name))
const builder = createIndexBuilder(() => Number(Atomics.load(diskAvailable, 0)))
const indexes = new SegmentIndexes(
  {
    nearest: createUsearchIndexes(),
    builder,
    pathOf: (name) => join(directory, name),
    names: () => readdirSync(directory),
    remove: (name) => rmSync(join(directory, name), { force: true }),
  },
  createNodeLogger({ level: 'warning', isPretty: false }),
)
const host = new ViewHost(indexes)
setInterval(() => indexes.look(), LOOK_MS).unref()

parentPort?.on('message', (messages: readonly ToCollectionsThread[]) => {
  let answers: FromCollectionsThread[] = []
  let sentMs = performance.now()
  for (const [at, message] of messages.entries()) {
    if (message.call === 'ask') answers.push(ask(message))
    else {
      const value = perform(message)
      if ('number' in message) answers.push({ number: message.number, value })
    }
    const isDue = at === messages.length - 1 || performance.now() - sentMs >= ANSWER_MS_MAX
    if (!isDue || answers.length === 0) continue
    parentPort?.postMessage(answers)
    answers = []
    sentMs = performance.now()
  }
})

function ask({ number, shard, request, sinceSeconds, flag }: Question): FromCollectionsThread {
  try {
    return { number, value: host.ask(shard, request, sinceSeconds, cancellationCheck(cancellations, flag)) }
  } catch (error) {
    return { number, value: null, error }
  }
}

function perform(message: Exclude<ToCollectionsThread, Question>): unknown {
  switch (message.call) {
    case 'open':
      return host.open(message.shard, message.definition)
    case 'change':
      return host.change(message.shard, message.definition)
    case 'apply':
      return host.apply(message.shard, message.pieces)
    case 'close':
      return host.close(message.shard)
    case 'settled':
      return null
    case 'status':
      return host.status()
    case 'stop':
      return stop()
  }
}

/** The thread ends itself, because termination inside a usearch call aborts the process. */
async function stop(): Promise<void> {
  for (const { shard } of host.status()) indexes.close(shard)
  await builder.close()
  parentPort?.close()
}
