/**
 * Main-thread proxy for the worker that holds table views, so that searches never block the event loop.
 * The worker starts when the first table is loaded. Waking the other thread is a significant part of a
 * search's cost, so requests go in batches: on the next tick to an idle worker, once per event loop iteration to a busy one.
 * Requests and new records bypass the port while the worker waits for them (mailbox.ts). A single short read or write goes at once,
 * and its reply may bypass the port too (polled-reply.ts).
 *
 * Failure model: if the worker dies, pending requests fail with a temporary error and the shard feeds reload
 * their views.
 */

import { existsSync, rmSync } from 'node:fs'
import { readdir, rm } from 'node:fs/promises'
import path from 'node:path'
import { Worker } from 'node:worker_threads'
import type { ByteString } from '../base/bytes.ts'
import type { CancelSignal } from '../base/cancellation.ts'
import { storageError } from '../base/errors/errors.ts'
import { InFlight } from '../base/in-flight.ts'
import type { Logger } from '../env/logger.ts'
import { startGuarded } from '../env-node/exit-gate.ts'
import type { FileIdentity } from '../env-node/files/file-identity.ts'
import type { DirectoryFence } from '../env-node/locks/directory-fence.ts'
import { turnQueue } from '../env-node/turn-queue.ts'
import { WORKER_LIMITS } from '../env-node/worker-limits.ts'
import { workerUrl } from '../env-node/worker-url.ts'
import type { DirectAccess, ServedReads } from '../server/views/direct-reads.ts'
import type { ModuleInfo } from '../server/views/procedure-module.ts'
import type { ShardSelection, ShardStatus } from '../server/views/shard-status.ts'
import type { TableViews } from '../server/views/table-views.ts'
import { isSpillFile, shardOfIndexFile } from '../server/views/vector-indexes/index-file-name.ts'
import type { RebuildRequest } from '../server/views/vector-indexes/rebuild-gate.ts'
import { type MemoryPressure, NO_VIEW_MEMORY, type ViewMemory } from '../server/views/view-memory.ts'
import type { ShardDefinition, ViewReply, ViewRequest } from '../server/views/view-messages.ts'
import { extractBatch } from '../state/tables/columns/record-batch.ts'
import { CancellationFlags } from './cancellation-flags.ts'
import { DirectChannel } from './direct-channel.ts'
import type { Letter } from './mailbox.ts'
import { PolledReply } from './polled-reply.ts'
import {
  type ModuleOrder,
  type ModuleReport,
  ProcedureSupervisor,
} from './procedures/procedure-supervisor.ts'
import { ReadSlots } from './read-slots.ts'
import { SharedClock } from './shared-clock.ts'
import { logFromThread, type ThreadLogEntry } from './thread-logger.ts'

/** The limit on reads in flight to the worker. Further reads wait, and the limits on connections and calls bound their number. */
const QUESTIONS_MAX = 4_096
/** The limits on the records and pins that wait for another message. */
const DEFERRED_BYTES_MAX = 64 * 1024
const DEFERRED_MS_MAX = 50
/**
 * The messages that leave the permits for direct reads valid. They change no rows, or they pass on record batches, for which a direct
 * read waits. Any other message revokes the permits, so a new kind of message is safe until it is listed here.
 */
const KEEPS_PERMITS: ReadonlySet<Exclude<ToViewsThread, number>['call']> = new Set([
  'append',
  'apply',
  'ask',
  'pin',
  'unpin',
  'survey',
  'finishLoad',
  'measureMemory',
  'exchangeRebuild',
  'status',
  'settled',
] as const)

export type ViewsThreadData = {
  readonly directory: string
  /** The worker opens `directory` only while these are in place. */
  readonly fencedFiles: readonly FileIdentity[]
  readonly directChannel: SharedArrayBuffer
  readonly sharedClock: SharedArrayBuffer
  readonly polledReply: SharedArrayBuffer
  readonly cancellations: SharedArrayBuffer
  readonly readSlots: SharedArrayBuffer
  /** Two shared elements, in bytes: the disk space that index files may still use, and `SpacePlan.resumeMarginBytes`. */
  readonly diskAvailable: BigInt64Array
  readonly procedures?: ModuleOrder | undefined
  /** The node has not yet accepted its data directory. The worker only loads the procedures, and waits for an empty message. */
  readonly isEarly?: boolean
}

/**
 * A message to the worker. A bare number identifies the shared-memory slot that holds a read, and is also that read's
 * cancellation flag.
 */
export type ToViewsThread =
  | Letter
  | ({ readonly shard: ByteString; readonly serial: number } & Change)
  | { readonly call: 'pin'; readonly id: string; readonly loading: readonly ByteString[] }
  | { readonly call: 'unpin'; readonly id: string }
  | { readonly call: 'stop' }
  | Question
/** A message that changes a view, as `append` does. Direct reads wait for its `serial` (direct-channel.ts). */
type Change =
  | { readonly call: 'open' | 'change'; readonly definition: ShardDefinition }
  | { readonly call: 'apply'; readonly batches: readonly Uint8Array[] }
  | { readonly call: 'close' }
/** A request that the worker replies to. The reply repeats `number`, which for a read is also its cancellation flag. */
type Question =
  | {
      readonly call: 'ask'
      readonly number: number
      readonly shard: ByteString
      readonly request: ViewRequest
      readonly sinceSeconds: number
    }
  | {
      readonly call: 'survey'
      readonly number: number
      readonly shard: ByteString
      readonly batches: readonly Uint8Array[]
    }
  | { readonly call: 'finishLoad'; readonly number: number; readonly shard: ByteString }
  | { readonly call: 'exchangeRebuild'; readonly number: number; readonly granted: number | null }
  | { readonly call: 'measureMemory'; readonly number: number; readonly pressure: MemoryPressure }
  | { readonly call: 'status' | 'settled'; readonly number: number; readonly selection: ShardSelection }
/**
 * A reply from the worker. A bare number identifies the shared-memory slot that holds the reply. If `error` is set, there is
 * no value.
 */
export type FromViewsThread =
  | number
  | {
      readonly number: number
      readonly value: unknown
      readonly error?: unknown
    }

/** The direct reads that the worker has answered. */
export type ServedReport = { readonly served: readonly ServedReads[] }

type Open = { readonly resolve: (value: never) => void; readonly reject: (error: unknown) => void }

/** A thread can run one node after another, and the application tells their channels apart by this number. */
let lastChannelId = 0

export class ThreadViews implements TableViews {
  readonly direct: DirectAccess = {
    grant: (onServed) => {
      this.#onServed = onServed
      const { buffer: channel, epoch } = this.#channel
      return this.#worker === null || this.#isClosing ? null : { channel, channelId: this.#channelId, epoch }
    },
    revoke: () => this.#channel.endEpoch(),
    setTime: (logicalMs, offsetMs) => this.#clock.publish(logicalMs, offsetMs),
  }
  #onServed: (served: readonly ServedReads[]) => void = () => {}
  readonly #data: Omit<ViewsThreadData, 'directChannel'>
  readonly #logger: Logger
  #worker: Worker | null = null
  /** The worker, from the load of the procedures until the views need it. */
  #early: Worker | null = null
  /** Each worker gets a new one. */
  #channel = new DirectChannel()
  #channelId = ++lastChannelId
  readonly #clock = new SharedClock()
  readonly #open = new InFlight<number, Open>()
  readonly #flags = new CancellationFlags(QUESTIONS_MAX)
  readonly #slots = new ReadSlots()
  readonly #polled = new PolledReply()
  /** Rounds take longer than reads, so their timeouts must not stop the polls for reads. */
  readonly #polledRound = new PolledReply(this.#polled.buffer)
  #last = QUESTIONS_MAX
  /** The messages queued in this event loop turn. */
  #messages: ToViewsThread[] = []
  #transfers: ArrayBuffer[] = []
  #isSendDue = false
  #deferredBytes = 0
  #hasDeferralTimer = false
  #isClosing = false
  readonly #fence: DirectoryFence | undefined
  readonly #procedures: ProcedureSupervisor | null
  readonly #lostListeners: ((cause: unknown) => void)[] = []

  /** `directory` holds the index files, which can be rebuilt. `module` is the file of the procedures. */
  constructor(directory: string, logger: Logger, fence?: DirectoryFence, module: string | null = null) {
    this.#procedures = module === null ? null : new ProcedureSupervisor(module, logger)
    this.#fence = fence
    this.#data = {
      directory,
      fencedFiles: fence?.files ?? [],
      sharedClock: this.#clock.buffer,
      polledReply: this.#polled.buffer,
      cancellations: this.#flags.buffer,
      readSlots: this.#slots.buffer,
      diskAvailable: new BigInt64Array(new SharedArrayBuffer(16)),
    }
    this.#logger = logger
    this.setDiskAvailable(Number.MAX_SAFE_INTEGER, 0)
  }

  get procedureModule(): ModuleInfo | undefined {
    return this.#procedures?.module
  }

  /** Starts the worker at once if there is a procedure module. Rejects with `invalidConfiguration` if that is broken. */
  async loadProcedures(): Promise<void> {
    if (this.#procedures === null) return
    this.#early = this.#start(true)
    await this.#procedures.untilLoaded()
  }

  setDiskAvailable(bytes: number, marginBytes: number): void {
    Atomics.store(this.#data.diskAvailable, 1, BigInt(marginBytes))
    Atomics.store(this.#data.diskAvailable, 0, BigInt(Math.floor(bytes)))
  }

  onLost(listener: (cause: unknown) => void): void {
    this.#lostListeners.push(listener)
  }

  open(shard: ByteString, definition: ShardDefinition): void {
    this.#post({ call: 'open', shard, serial: this.#channel.onChange(false), definition })
  }

  change(shard: ByteString, definition: ShardDefinition): void {
    this.#post({ call: 'change', shard, serial: this.#channel.onChange(false), definition })
  }

  apply(shard: ByteString, batches: readonly Uint8Array[]): void {
    for (const { buffer } of batches) if (buffer instanceof ArrayBuffer) this.#transfers.push(buffer)
    this.#post({ call: 'apply', shard, serial: this.#channel.onChange(false), batches })
  }

  /**
   * A small record travels with the next message, which saves a wake-up and the transfer of a buffer. If the application reads
   * directly, there may be no next message, so the record leaves at once.
   */
  append(shard: ByteString, sequence: number, record: ByteString): void {
    this.#deferredBytes += record.length
    if (this.#deferredBytes > DEFERRED_BYTES_MAX) return this.apply(shard, [extractBatch(sequence, record)])
    const isDeferred = !this.#channel.takeReader() && !this.#isSendDue
    const message = {
      call: 'append',
      shard,
      serial: this.#channel.onChange(isDeferred),
      sequence,
      record,
    } as const
    if (isDeferred || this.#worker === null) this.#defer(message)
    else this.#post(message, !this.#isSendDue)
  }

  /** Every message to the worker passes here, so no view can be opened, changed or closed under a valid permit. */
  #enqueue(message: ToViewsThread): void {
    if (typeof message !== 'number' && !KEEPS_PERMITS.has(message.call)) this.#channel.endEpoch()
    this.#messages.push(message)
  }

  /** Queues a message that nothing waits for, without waking the worker. */
  #defer(message: ToViewsThread): void {
    this.#enqueue(message)
    if (this.#hasDeferralTimer) return
    this.#hasDeferralTimer = true
    setTimeout(() => {
      this.#hasDeferralTimer = false
      this.#send()
    }, DEFERRED_MS_MAX).unref()
  }

  survey(shard: ByteString, batches: readonly Uint8Array[]): Promise<number> {
    for (const { buffer } of batches) if (buffer instanceof ArrayBuffer) this.#transfers.push(buffer)
    const number = ++this.#last
    return this.#ask(number, { call: 'survey', number, shard, batches })
  }

  async finishLoad(shard: ByteString): Promise<void> {
    const number = ++this.#last
    // It fails only if the worker has exited, which `onLost` reports.
    await this.#ask(number, { call: 'finishLoad', number, shard }).catch(() => {})
  }

  async measureMemory(pressure: MemoryPressure): Promise<ViewMemory> {
    if (this.#worker === null) return NO_VIEW_MEMORY
    const number = ++this.#last
    return this.#ask(number, { call: 'measureMemory', number, pressure })
  }

  close(shard: ByteString): void {
    if (this.#worker !== null) this.#post({ call: 'close', shard, serial: this.#channel.onChange(false) })
  }

  pin(id: string, loading: readonly ByteString[]): void {
    this.#defer({ call: 'pin', id, loading })
  }

  unpin(id: string): void {
    if (this.#worker !== null) this.#defer({ call: 'unpin', id })
  }

  ask(
    shard: ByteString,
    request: ViewRequest,
    sinceSeconds: number,
    signal?: CancelSignal,
  ): Promise<ViewReply> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted()
      const start = (flag: number): void => {
        const cancel = (): void => this.#flags.cancel(flag)
        const end = <Value>(settle: (value: Value) => void, value: Value): void => {
          signal?.removeEventListener('abort', cancel)
          this.#flags.release(flag)
          settle(value)
        }
        const fail = (error: unknown): void => end(reject, signal?.aborted === true ? signal.reason : error)
        if (signal?.aborted === true || this.#isClosing) return fail(storageError('nodeDraining'))
        signal?.addEventListener('abort', cancel)
        const isInSlot = this.#slots.writeRequest(flag, shard, request, sinceSeconds)
        const message = isInSlot
          ? flag
          : ({ call: 'ask', number: flag, shard, request, sinceSeconds } as const)
        const polled = !isLone(request) ? null : request.kind === 'round' ? this.#polledRound : this.#polled
        this.#submit(flag, message, { resolve: (reply) => end(resolve, reply), reject: fail }, polled)
      }
      const flag = this.#flags.acquire()
      if (flag === null) this.#flags.nextFree().then(start).catch(reject)
      else start(flag)
    })
  }

  async settled(): Promise<void> {
    if (this.#worker !== null) await this.#call('settled').catch(() => {})
  }

  status(selection: ShardSelection = 'all'): Promise<readonly ShardStatus[]> {
    return this.#worker === null ? Promise.resolve([]) : this.#call('status', selection)
  }

  exchangeRebuild(granted: number | null): Promise<RebuildRequest | null> {
    if (this.#worker === null) return Promise.resolve(null)
    const number = ++this.#last
    return this.#ask(number, { call: 'exchangeRebuild', number, granted })
  }

  /** Runs on the main thread, because the worker may not have started. */
  async removeIndexes(isAbandoned: (shard: ByteString) => boolean): Promise<void> {
    const { directory } = this.#data
    if (!existsSync(directory)) return
    for (const name of await readdir(directory)) {
      const shard = shardOfIndexFile(name)
      if (shard !== null && isAbandoned(shard)) {
        await this.#fence?.verify()
        await rm(path.join(directory, name), { force: true })
      } else if (this.#worker === null && isSpillFile(name)) {
        // A crash has left the file, which may hold the values of a field that was dropped since. The worker deletes such files
        // when it starts, but a node without loaded tables starts none. Remove it synchronously, because a new worker may
        // reuse the name.
        await this.#fence?.verify()
        if (this.#worker === null) rmSync(path.join(directory, name), { force: true })
      }
    }
  }

  async end(): Promise<void> {
    this.#isClosing = true
    if (this.#early !== null) await this.#early.terminate()
    const worker = this.#worker
    if (worker === null) return
    this.#flags.cancelAll()
    this.#post({ call: 'stop' })
    worker.ref()
    this.#procedures?.watch()
    await new Promise((resolve) => worker.once('exit', resolve))
  }

  #call<Value>(call: 'status' | 'settled', selection: ShardSelection = []): Promise<Value> {
    const number = ++this.#last
    return this.#ask(number, { call, number, selection })
  }

  #ask<Value>(number: number, message: Question | number): Promise<Value> {
    return new Promise((resolve, reject) => this.#submit(number, message, { resolve, reject }))
  }

  /** With `polled`, the request goes at once to an idle worker. */
  #submit(number: number, message: Question | number, open: Open, polled: PolledReply | null = null): void {
    const isIdle = this.#open.size === 0
    this.#open.set(number, open)
    this.#procedures?.watch()
    if (!isIdle || polled === null || this.#worker === null) return this.#post(message, isIdle)
    this.#enqueue(message)
    const worker = this.#worker
    const isPolled = polled.expect(number)
    this.#send()
    // Handle the other events of this iteration first. If they bring more requests, the node has no time to poll.
    if (isPolled)
      setImmediate(() => {
        const isDelivered = polled.collect(this.#open.size === 1 && this.#open.has(number))
        // If the worker has exited meanwhile, the read has failed, and another may have its slot.
        if (isDelivered && this.#worker === worker) this.#receive(number)
      })
  }

  #receive(answer: FromViewsThread): void {
    // Ignore replies during shutdown. The pending requests fail with a temporary error when the worker exits.
    if (this.#isClosing) return
    const number = typeof answer === 'number' ? answer : answer.number
    const open = this.#open.get(number)
    this.#open.delete(number)
    if (typeof answer === 'number') open?.resolve(this.#slots.readReply(answer) as never)
    else if (answer.error === undefined) open?.resolve(answer.value as never)
    else open?.reject(answer.error)
  }

  /**
   * `isUrgent`: sends on the next tick instead of at the end of the event loop iteration.
   * The calls of one socket read then still share a message.
   */
  #post(message: ToViewsThread, isUrgent = false): void {
    this.#worker ??= this.#takeEarly() ?? this.#start(false)
    this.#enqueue(message)
    if (isUrgent) process.nextTick(this.#send)
    else if (!this.#isSendDue) turnQueue.flushAfterTurn(this.#send)
    this.#isSendDue = true
  }

  readonly #send = (): void => {
    const messages = this.#messages
    const transfers = this.#transfers
    this.#messages = []
    this.#transfers = []
    this.#isSendDue = false
    this.#deferredBytes = 0
    this.#channel.onSent()
    if (messages.length === 0 || this.#worker === null) return
    if (messages.every(isLetter) && this.#channel.mailbox.offer(messages)) return
    this.#worker.postMessage(messages, transfers)
    this.#channel.mailbox.onPosted()
  }

  #takeEarly(): Worker | null {
    const worker = this.#early
    this.#early = null
    worker?.postMessage([])
    return worker
  }

  #start(isEarly: boolean): Worker {
    const procedures = this.#procedures
    const workerData = {
      ...this.#data,
      directChannel: this.#channel.buffer,
      procedures: procedures?.nextOrder(),
      isEarly,
    }
    const guarded = startGuarded(
      () =>
        new Worker(workerUrl(import.meta.url, 'views-worker'), { workerData, resourceLimits: WORKER_LIMITS }),
    )
    procedures?.onStart(guarded, () => this.#open.size > 0 || this.#isClosing)
    const { worker } = guarded
    worker.on(
      'message',
      (received: number | readonly FromViewsThread[] | ThreadLogEntry | ServedReport | ModuleReport) => {
        const answers = typeof received === 'number' ? [received] : received
        if ('level' in answers) return logFromThread(this.#logger, answers)
        if ('served' in answers) return this.#onServed(answers.served)
        if ('module' in answers) return procedures?.onLoaded(answers)
        for (const answer of answers) this.#receive(answer)
      },
    )
    let cause: unknown = null
    worker.on('error', (error) => {
      cause = error
      this.#logger.error('the search thread died; restarting it', { error })
    })
    worker.on('exit', () => this.#onExit(procedures?.onExit(cause) ?? cause))
    // The worker must not keep the process alive.
    worker.unref()
    return worker
  }

  #onExit(cause: unknown): void {
    this.#worker = this.#early = null
    this.#channel.close()
    this.#channel = new DirectChannel()
    this.#channelId = ++lastChannelId
    this.#messages = []
    this.#transfers = []
    const open = this.#open.values()
    this.#open.clear()
    for (const { reject } of open)
      reject(
        storageError('groupUnavailable', {
          message: 'the table is being reloaded',
          reason: { kind: 'notYetLoaded' },
        }),
      )
    if (!this.#isClosing) for (const listener of this.#lostListeners) listener(cause)
  }
}

/** Whether the request is short and has no others to wait for. A handle batches its concurrent reads, except those of a snapshot. */
function isLone(request: ViewRequest): boolean {
  if (request.kind === 'round')
    return request.round.frames.length === 1 && request.round.frames[0]?.members.length === 1
  return request.kind === 'forwarded' && request.isBrief !== true && request.snapshot === undefined
}

function isLetter(message: ToViewsThread): message is Letter {
  return typeof message === 'number' || message.call === 'append'
}
