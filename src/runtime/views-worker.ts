/**
 * The worker thread that holds and searches table views (server/views/view-host.ts). It
 * handles messages in order, so a read sees every batch sent before it. A long read continues on its snapshot between
 * later messages.
 *
 * When reads are queued, it spreads their index lookups and scans over other threads and waits for those, so a view never
 * changes while they read it (docs/internals/design/tables/parallel-searches.md).
 *
 * Failure model: a failed read gets an error reply. Any other exception ends the thread; its owner starts
 * another and reloads the views.
 */

import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { randomBytes, randomInt } from 'node:crypto'
import { once } from 'node:events'
import { linkSync, mkdirSync, readdirSync, rmSync } from 'node:fs'
import { availableParallelism, cpus, loadavg } from 'node:os'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { parentPort, receiveMessageOnPort, workerData } from 'node:worker_threads'
import { READ_PLANNER } from '../api/operations/reads/plan-read.ts'
import { UNLEASED_BYTES_MAX } from '../base/memory-plan.ts'
import { nodeMemory } from '../env-node/available-memory.ts'
import { collectYoungGarbage } from '../env-node/collect-garbage.ts'
import { pinDirectory, verifyFiles } from '../env-node/files/file-identity.ts'
import { createPostingsFolder } from '../env-node/files/postings-folder.ts'
import { createSpillFile, DescriptorCache } from '../env-node/files/spill-file.ts'
import { createIndexBuilder } from '../env-node/vector-index/index-builder.ts'
import { nativeKernels } from '../env-node/vector-index/native-kernels.ts'
import { createUsearchIndexes } from '../env-node/vector-index/usearch-index.ts'
import { GarbageMeter } from '../server/upkeep/space/garbage-meter.ts'
import type { Prepared } from '../server/views/answer-request.ts'
import { DirectReads } from '../server/views/direct-reads.ts'
import { PostingsFiles } from '../server/views/postings-files.ts'
import { SpillFiles } from '../server/views/spill-files.ts'
import { isSpillFile } from '../server/views/vector-indexes/index-file-name.ts'
import { SegmentIndexes } from '../server/views/vector-indexes/segment-indexes.ts'
import { type Read, ViewHost } from '../server/views/view-host.ts'
import { callsProcedures } from '../server/views/view-messages.ts'
import { rowsBytes } from '../state/tables/columns/rows-codec.ts'
import type { Task } from '../state/tables/common/task.ts'
import { setNativePass } from '../state/tables/distance/region.ts'
import { STAGING_BYTES } from '../state/tables/distance/vector-table.ts'
import { seedKeyIndexes } from '../state/tables/shard/key-index.ts'
import { setLanguageLoaders } from '../state/tables/text/language-libraries.ts'
import { withCapacity } from '../state/tables/text/with-capacity.ts'
import { cancellationCheck } from './cancellation-flags.ts'
import { DirectChannel } from './direct-channel.ts'
import { DirectServer } from './direct-server.ts'
import { LANGUAGE_PACKAGES } from './language-packages.ts'
import { hasSecondCore, PollBackoff } from './poll-backoff.ts'
import { PolledReply } from './polled-reply.ts'
import { ReadSlots } from './read-slots.ts'
import { ScanThreads } from './scan-threads.ts'
import { SharedClock } from './shared-clock.ts'
import { TaskScheduler } from './task-scheduler.ts'
import { createThreadLogger } from './thread-logger.ts'
import { ViewMemoryGuard } from './view-memory-guard.ts'
import type { FromViewsThread, ServedReport, ToViewsThread, ViewsThreadData } from './views-thread.ts'

/** The interval between checks for indexes to build. */
const POLL_MS = 250
const SCALAR_BUILD_POLL_MS = 1_000
/** The interval between attempts to write spill files after a failure. */
const WRITE_RETRY_MS = 5_000
/** The longest time that a reply waits to be batched with others. */
const ANSWER_MS_MAX = 1
/** The number of search threads, including this one. It is capped because the serial parts of a search dominate beyond that. */
const THREADS = Math.min(availableParallelism(), 8)
/** Above this load average, more threads only add overhead. The load average covers the whole host, even inside a container. */
const LOAD_MAX = 1.5 * Math.max(cpus().length, THREADS)
const LOAD_SAMPLE_MS = 1_000
/**
 * The limit on queries per batch. It bounds how long the first read of a batch waits for the index lookups of the other
 * reads.
 */
const BATCH_QUERIES = 4 * THREADS
/** The limit on queued messages handled at once. It bounds how long timers and index builds wait. */
const DRAINED_MESSAGES_MAX = 64
/** The time that background tasks get after a write, as a multiple of the write's time, and its limit. */
const COMPACTION_PACE = 2
const OWED_MS_MAX = 20
/** The longest wait for the mailbox. No further wait starts once the event loop has been blocked this long. */
const MAILBOX_MS = 5
const CACHE_IDLE_MS = 300_000

type Question = Extract<ToViewsThread, number | { readonly call: 'ask' }>

const {
  directory: unpinned,
  fencedFiles,
  polledReply,
  directChannel,
  sharedClock,
  cancellations,
  readSlots,
  diskAvailable,
  procedures: moduleOrder,
  isEarly,
} = workerData as ViewsThreadData
const channel = new DirectChannel(directChannel, true)
const { mailbox } = channel
const polled = new PolledReply(polledReply)
const flags = new Uint8Array(cancellations)
const slots = new ReadSlots(readSlots)
const port = parentPort ?? assert.fail('this module runs in a worker thread')
const logger = createThreadLogger((entry) => port.postMessage(entry))
// Only a node with a module loads the code that runs procedures. The views load meanwhile.
const procedures =
  moduleOrder &&
  import('./procedures/load-module.ts').then(({ loadModule }) =>
    loadModule(moduleOrder, logger, (report) => port.postMessage(report)),
  )
if (isEarly) await once(port, 'message')
verifyFiles(fencedFiles)
mkdirSync(unpinned, { recursive: true, mode: 0o700 })
const directory = pinDirectory(unpinned).path
verifyFiles(fencedFiles)
// Remove the unfinished index files and the spill files of the previous thread or process.
for (const name of readdirSync(directory))
  if (name.endsWith('.tmp') || isSpillFile(name)) rmSync(join(directory, name), { force: true })
const guard = new ViewMemoryGuard(nodeMemory, logger)
const builder = createIndexBuilder(
  () => Number(Atomics.load(diskAvailable, 0)),
  () => guard.measureForBuild(),
)
const indexes = new SegmentIndexes(
  {
    nearest: createUsearchIndexes(),
    builder,
    pathOf: (name) => join(directory, name),
    names: () => readdirSync(directory),
    link: (existing, name) => linkSync(join(directory, existing), join(directory, name)),
    remove: removeIndexFile,
  },
  logger,
)
const scanThreads = new ScanThreads(THREADS - 1, logger)
const descriptors = new DescriptorCache(() => verifyFiles(fencedFiles))
// A file for a table smaller than its staging block would save no memory.
const spillFiles = new SpillFiles(
  (name) => createSpillFile(join(directory, name), diskAvailable, descriptors),
  logger,
  STAGING_BYTES,
  undefined,
  () => guard.placeLongValues(Number(Atomics.load(diskAvailable, 0)), Number(Atomics.load(diskAvailable, 1))),
  guard.columnCache,
)
const postings = new PostingsFiles(
  createPostingsFolder(directory, diskAvailable, () => verifyFiles(fencedFiles)),
  logger,
)
setLanguageLoaders(LANGUAGE_PACKAGES)
setNativePass(nativeKernels())
seedKeyIndexes(randomInt(2 ** 32))
const garbage = new GarbageMeter(nodeMemory)
const host = new ViewHost(
  indexes,
  scanThreads,
  spillFiles,
  guard.hasMemoryFor,
  nodeMemory.measure().limitBytes,
  postings,
)
host.planner = READ_PLANNER
host.lastViewId = Number(randomBytes(8).readBigUInt64LE() >> 12n)
host.monotonicMs = () => performance.now()
const scheduler = new TaskScheduler(sendAnswers, (flag) => Atomics.load(flags, flag) !== 0)
// A read of a procedure can start a background task, which must not count as the procedure's code.
const inOwnContext = AsyncLocalStorage.snapshot()
host.maintenance.runWith((steps) => inOwnContext(() => setImmediate(() => scheduler.start(steps))))
const scalarBuildTimer = setTimeout(() => scheduler.start(buildScalarIndexes()), SCALAR_BUILD_POLL_MS).unref()
const shrinkTimer = setTimeout(() => scheduler.start(shrinkFiles()), POLL_MS).unref()
setInterval(() => host.retryWrites(), WRITE_RETRY_MS).unref()
setInterval(() => guard.columnCache.evictUnused(), CACHE_IDLE_MS).unref()
setInterval(() => scanThreads.trim(), POLL_MS).unref()
setInterval(() => indexes.poll(), POLL_MS).unref()
setInterval(() => postings.poll(), POLL_MS).unref()

const logical = new SharedClock(sharedClock)
const direct = new DirectServer(
  channel,
  new DirectReads(host, {
    wallMs: Date.now,
    monotonicMs: host.monotonicMs,
    offsetAt: (wallMs) => logical.offsetAt(wallMs),
  }),
  (served) => port.postMessage({ served } satisfies ServedReport),
)
/** The rounds of procedure calls that have not ended. They need the event loop. */
let callingRounds = 0
const directBackoff = new PollBackoff(hasSecondCore())
let answers: FromViewsThread[] = []
let sentMs = 0
let owedMs = 0
let batchCopy = new Uint8Array(0)
/** Whether the latest message had a request. Its caller is likely to send another soon. */
let wasRequest = false
/** Whether the latest reads came straight from the application. Its next ones follow so soon that polling for them pays. */
let wasDirect = false
let isMailboxDue = false
let load = { average: 0, sampledMs: Number.NEGATIVE_INFINITY }

port.on('message', (messages: ToViewsThread[]) => {
  mailbox.onReceived()
  // Reads that arrived during the previous batch can share the next one.
  while (messages.length < DRAINED_MESSAGES_MAX && isQuestion(messages.at(-1))) {
    const next = receiveMessageOnPort(port)
    if (next === undefined) break
    mailbox.onReceived()
    for (const message of next.message as ToViewsThread[]) messages.push(message)
  }
  handle(messages)
  scheduleMailbox()
})
void serveRings()

/** Answers the direct reads that find this thread in its event loop. */
async function serveRings(): Promise<never> {
  for (;;) {
    await mailbox.untilRung()
    mailbox.takeRing()
    startDirect()
    scheduleMailbox()
    // The application may have rung again already, and must not keep this thread from its event loop.
    await nextTurn()
  }
}

function startDirect(): void {
  const task = direct.take()
  if (task === null) return
  wasDirect = true
  scheduler.start(task)
  sentMs = performance.now()
}

function scheduleMailbox(): void {
  if (!(wasRequest || wasDirect) || isMailboxDue) return
  isMailboxDue = true
  setImmediate(serveMailbox)
}

/** Answers the requests that closely follow another. Suspended and new tasks need the event loop, so it never blocks those. */
function serveMailbox(): void {
  isMailboxDue = false
  for (const untilMs = performance.now() + MAILBOX_MS; sentMs < untilMs;) {
    if (!(wasRequest || wasDirect) || scheduler.suspendedCount + callingRounds > 0) return
    if (host.maintenance.isScheduled) break
    const letters = mailbox.take(MAILBOX_MS, wasDirect ? directBackoff : undefined)
    const isRung = mailbox.takeRing()
    if (letters !== null) handle(letters)
    else if (isRung) startDirect()
    else return
  }
  scheduleMailbox()
}

function handle(messages: readonly ToViewsThread[]): void {
  wasRequest = false
  // A write does not end a series of direct reads: its caller is likely to read again.
  wasDirect &&= messages.every((message) => typeof message !== 'number' && 'serial' in message)
  sentMs = performance.now()
  for (let at = 0; at < messages.length;) {
    const message = messages[at] as ToViewsThread
    if (isQuestion(message)) at += askBatch(messages, at)
    else {
      const value = perform(message)
      if ('number' in message) reply(message.number, value)
      sendAnswersIfDue()
      at += 1
    }
  }
  sendAnswers()
  // A batch may have waited for these changes.
  startDirect()
  scheduler.resumeIfStarved()
}

function reply(number: number, value: unknown): void {
  if (value instanceof Promise) void value.then((result) => reply(number, result)).then(sendAnswers)
  else answers.push({ number, value })
}

/** Applies a write, and gives a running compaction time in proportion to it. The writes could otherwise outpace the compaction. */
function apply(write: Extract<ToViewsThread, { readonly call: 'apply' | 'append' }>): void {
  const beganMs = performance.now()
  if (write.call === 'apply') host.apply(write.shard, unshared(write.batches))
  else host.append(write.shard, write.sequence, write.record)
  const endedMs = performance.now()
  owedMs = Math.min(OWED_MS_MAX, owedMs + COMPACTION_PACE * (endedMs - beganMs))
  while (performance.now() - endedMs < owedMs) if (!host.maintenance.stepTask()) owedMs = 0
  owedMs -= performance.now() - endedMs
}

/** Yields private copies of the batches in shared memory, each valid until the next. V8 copies unaligned shared memory byte by byte. */
function* unshared(batches: readonly Uint8Array[]): Generator<Uint8Array> {
  for (const batch of batches) {
    const isShared = batch.buffer instanceof SharedArrayBuffer
    if (isShared) {
      batchCopy = withCapacity(batchCopy, batch.length)
      batchCopy.set(batch)
    }
    yield isShared ? batchCopy.subarray(0, batch.length) : batch
  }
}

function* shrinkFiles(): Task<void> {
  yield* host.shrinkFiles()
  shrinkTimer.refresh()
}

function* buildScalarIndexes(): Task<void> {
  yield* host.scalarBuilds.poll()
  scalarBuildTimer.refresh()
}

/** Starts the consecutive reads from `first`. Returns their number. */
function askBatch(messages: readonly ToViewsThread[], first: number): number {
  const reads: Read[] = []
  let queryCount = 0
  wasRequest = true
  for (
    let next = messages[first];
    isQuestion(next) && queryCount < BATCH_QUERIES;
    next = messages[first + reads.length]
  ) {
    const read = host.resolve(readOf(next))
    reads.push(read)
    queryCount += read.request.kind === 'search' ? read.request.queryCount : 1
  }
  // The setting also applies to the later steps of suspended reads.
  scanThreads.isActive = THREADS > 1 && queryCount + scheduler.suspendedCount > 1 && !isHostOverloaded()
  const prepared = scanThreads.isActive && queryCount > 1 ? host.prepare(reads, THREADS, onLookupError) : []
  for (let at = 0; at < reads.length; at++) {
    const read = reads[at] as Read
    // A search with many vectors can run for minutes, and the gateway bounds the number of its hits.
    const isExempt = read.request.kind === 'search' && read.request.queryCount > BATCH_QUERIES
    const question = messages[first + at] as Question
    const task = ask(question, read, prepared[at])
    if (callsProcedures(read.request)) void runCalls(task)
    else scheduler.start(task, isExempt, read.request.client, numberOf(question))
    // The gateway waits for all reads of a batch.
    if (!read.request.isBrief) sendAnswersIfDue()
  }
  return reads.length
}

async function runCalls(task: Task<void>): Promise<void> {
  callingRounds += 1
  if (procedures !== undefined) host.procedures = await procedures
  await host.procedures.host.drive(task)
  callingRounds -= 1
  sendAnswers()
  // The round's objects have just become garbage, and the next round must wait for the WAL. A collection now is cheap, and delays no call.
  if (callingRounds === 0) collectYoungGarbage()
  scheduleMailbox()
}

function isQuestion(message: ToViewsThread | undefined): message is Question {
  return typeof message === 'number' || message?.call === 'ask'
}

function numberOf(question: Question): number {
  return typeof question === 'number' ? question : question.number
}

function readOf(question: Question): Read {
  if (typeof question === 'number') return slots.readRequest(question, cancellationCheck(flags, question))
  const { number, shard, request, sinceSeconds } = question
  return { shard, request, sinceSeconds, checkCancelled: cancellationCheck(flags, number) }
}

function isHostOverloaded(): boolean {
  const nowMs = performance.now()
  if (nowMs - load.sampledMs >= LOAD_SAMPLE_MS) load = { average: loadavg()[0] ?? 0, sampledMs: nowMs }
  return load.average > LOAD_MAX
}

function onLookupError(error: unknown): void {
  logger.warning('parallel index lookups failed; running them one by one', { error })
}

function* ask(question: Question, read: Read, prepared: Prepared | undefined): Task<void> {
  const number = numberOf(question)
  try {
    read.checkCancelled()
    const value = yield* host.read(read, prepared)
    if ('rows' in value) countGarbage(rowsBytes(value.rows), 4)
    if (value.kind === 'executed' || value.kind === 'written') countGarbage(value.bytes, 4)
    else if (value.kind === 'answered' && value.related !== undefined) countGarbage(value.result.length, 4)
    answers.push(typeof question === 'number' && slots.writeReply(number, value) ? number : { number, value })
  } catch (error) {
    answers.push({ number, value: null, error })
  }
}

function countGarbage(bytes: number, copies: number): void {
  if (bytes > UNLEASED_BYTES_MAX) setImmediate(() => garbage.add(copies * bytes))
}

function sendAnswersIfDue(): void {
  if (performance.now() - sentMs >= ANSWER_MS_MAX) sendAnswers()
}

function sendAnswers(): void {
  if (answers.length === 0) return
  const sole = answers.length === 1 ? answers[0] : undefined
  if (typeof sole !== 'number') port.postMessage(answers)
  // A number costs less to clone than an array.
  else if (!polled.deliver(sole)) port.postMessage(sole)
  answers = []
  sentMs = performance.now()
}

function perform(message: Exclude<ToViewsThread, Question>): unknown {
  if ('batches' in message)
    countGarbage(
      message.batches.reduce((sum, { length }) => sum + length, 0),
      2,
    )
  if ('shard' in message) guard.onChanged()
  if ('serial' in message) direct.onChange(message.serial)
  switch (message.call) {
    case 'open':
      return host.open(message.shard, message.definition)
    case 'change':
      return host.change(message.shard, message.definition)
    case 'apply':
    case 'append':
      return apply(message)
    case 'finishLoad':
      return host.finishLoad(message.shard)
    case 'survey':
      return host.survey(message.shard, message.batches)
    case 'measureMemory':
      return guard.measure(host, message.pressure)
    case 'close':
      return host.close(message.shard)
    case 'pin':
      return host.pins.pin(message.id, message.loading)
    case 'unpin':
      return host.pins.unpin(message.id)
    case 'settled':
      return null
    case 'exchangeRebuild':
      return indexes.rebuildGate.exchange(message.granted)
    case 'status':
      return host.status(message.selection)
    case 'stop':
      return stop()
  }
}

/** The thread ends itself, because termination inside a usearch call aborts the process. */
async function stop(): Promise<void> {
  for (const { shard } of host.status()) host.close(shard)
  scheduler.finishAll()
  postings.flush()
  scanThreads.stop()
  await builder.close()
  port.close()
  // A timer of the procedure module would keep the thread alive.
  if (moduleOrder !== undefined) process.exit()
}

/** Windows cannot delete a file while an index build reads it. The next load of the shard removes the obsolete file. */
function removeIndexFile(name: string): void {
  try {
    rmSync(join(directory, name), { force: true })
  } catch (error) {
    if (process.platform !== 'win32') throw error
    logger.warning('an obsolete index file could not be removed', { file: name, error: error as Error })
  }
}
