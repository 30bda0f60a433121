/**
 * A client that writes sequence numbers and records the acknowledgements. It sends one write at a time, alternating SET
 * and INCR, through any node that answers. It checks each reply immediately, and keeps the expected values for the
 * final check (numbered-check.ts).
 *
 * A SET with an unknown outcome may be applied much later and overwrite a newer value, so the client never writes that
 * key again. After such a write, and whenever the harness asks, it switches to fresh keys (a new `epoch`), which fixes the
 * expected values of the old ones.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Endpoint } from './node-process.ts'
import { type Connect, ConnectionLost, ReplyError, type TestConnection } from './resp-connection.ts'

export type Expected = { readonly acknowledged: string | null; readonly unknown: string | null }

export type ClientOptions = {
  readonly name: string
  readonly endpoints: readonly Endpoint[]
  /** The index of the preferred endpoint. */
  readonly home: number
  readonly connect: Connect
  /** After this timeout, the client fails over to another node. */
  readonly callMsMax: number
  readonly onAcknowledged: (nowMs: number) => void
}

/** Keys per epoch, written in rotation. */
const KEYS = 64
const READ_EVERY = 16
const PAUSE_AFTER_ERROR_MS = 2
/** Errors that guarantee that the write was not applied. The client relies on that guarantee. */
const REFUSED = /^(LOADING |CLUSTERDOWN .*nothing was changed)/
/** The maximum number of violations recorded; more would add no information. */
const VIOLATIONS_MAX = 5
const PADDING = 'x'.repeat(64)

export class NumberedClient {
  readonly name: string
  readonly expected = new Map<string, Expected>()
  readonly errors = new Map<string, number>()
  /** One message per consistency violation. */
  readonly violations: string[] = []
  acknowledged = 0
  unknown = 0
  increments = { acknowledged: 0, unknown: 0, last: 0 }
  readonly #options: ClientOptions
  #connection: TestConnection | null = null
  #at: number
  #number = 0
  #epoch = 0
  #shouldReturn = false
  #isStopping = false
  #running: Promise<void> = Promise.resolve()

  constructor(options: ClientOptions) {
    this.#options = options
    this.name = options.name
    this.#at = options.home
  }

  /** The index of the endpoint that the client uses or is connecting to. */
  get at(): number {
    return this.#at
  }

  get counterKey(): string {
    return `${this.name}:counter`
  }

  start(): void {
    this.#running = this.#run()
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    await this.#running
    this.#connection?.close()
  }

  /** Switches to new keys. The earlier keys are not written again. */
  freshKeys(): void {
    this.#epoch += 1
  }

  returnToPreferredNode(): void {
    this.#shouldReturn = true
  }

  async #run(): Promise<void> {
    while (!this.#isStopping) {
      this.#number += 1
      if (this.#number % READ_EVERY === 0) await this.#read()
      else if (this.#number % 2 === 0) await this.#increment()
      else await this.#set()
    }
  }

  async #set(): Promise<void> {
    const key = `${this.name}:${this.#epoch}:${this.#number % KEYS}`
    const value = `${this.#number}:${PADDING}`
    const before = this.expected.get(key)?.acknowledged ?? null
    const reply = await this.#call('SET', key, value)
    if (reply === REFUSED) return
    if (reply === undefined) {
      this.expected.set(key, { acknowledged: before, unknown: value })
      this.freshKeys()
      return
    }
    this.expected.set(key, { acknowledged: value, unknown: null })
    this.#recordAcknowledged()
    if (reply !== 'OK') this.#reportViolation(`${this.name}: SET answered ${JSON.stringify(reply)}`)
  }

  async #increment(): Promise<void> {
    const reply = await this.#call('INCR', this.counterKey)
    if (reply === REFUSED) return
    const { increments } = this
    if (reply === undefined) {
      increments.unknown += 1
      return
    }
    increments.acknowledged += 1
    this.#recordAcknowledged()
    const value = Number(reply)
    const { acknowledged, unknown, last } = increments
    if (value < acknowledged || value <= last) {
      this.#reportViolation(`lost: ${this.name}: INCR ${acknowledged} answered ${value} after ${last}`)
    } else if (value > acknowledged + unknown) {
      this.#reportViolation(
        `doubled: ${this.name}: INCR answered ${value} with ${acknowledged} acknowledged and ${unknown} unknown`,
      )
    }
    increments.last = Math.max(last, value)
  }

  /** Checks read-your-writes: every node must return the client's last acknowledged write. */
  async #read(): Promise<void> {
    const key = `${this.name}:${this.#epoch}:${(this.#number - 1) % KEYS}`
    const expected = this.expected.get(key)
    if (expected === undefined) return
    const reply = await this.#call('GET', key)
    if (reply === REFUSED) return
    if (reply !== undefined && reply !== expected.acknowledged && reply !== expected.unknown) {
      const was = expected.acknowledged?.split(':')[0]
      this.#reportViolation(
        `stale: ${this.name}: GET ${key} answered ${JSON.stringify(reply).slice(0, 20)}, not ${was}`,
      )
    }
  }

  /** Returns undefined if the outcome is unknown, and REFUSED if the command was certainly not applied. */
  async #call(...words: readonly string[]): Promise<unknown> {
    try {
      const connection = await this.#connected()
      return await this.#withTimeout(connection, connection.call(...words))
    } catch (error) {
      if (!(error instanceof ConnectionLost || error instanceof ReplyError)) throw error
      const isRefused = error instanceof ReplyError && REFUSED.test(error.message)
      if (words[0] !== 'GET' && !isRefused) this.unknown += 1
      if (error instanceof ConnectionLost) {
        this.#failOver()
        return undefined
      }
      const line = error.message.slice(0, 60)
      this.errors.set(line, (this.errors.get(line) ?? 0) + 1)
      await sleep(PAUSE_AFTER_ERROR_MS)
      return isRefused ? REFUSED : undefined
    }
  }

  async #withTimeout(connection: TestConnection, answer: Promise<unknown>): Promise<unknown> {
    const timer = setTimeout(() => connection.close(), this.#options.callMsMax)
    try {
      return await answer
    } finally {
      clearTimeout(timer)
    }
  }

  async #connected(): Promise<TestConnection> {
    if (this.#shouldReturn) {
      this.#shouldReturn = false
      if (this.#at !== this.#options.home) this.#failOver(this.#options.home)
    }
    const { endpoints, connect } = this.#options
    while (this.#connection === null || !this.#connection.isOpen) {
      if (this.#isStopping) throw new ConnectionLost('the client is stopping')
      try {
        this.#connection = await connect(endpoints[this.#at] as Endpoint)
      } catch {
        this.#failOver()
        await sleep(PAUSE_AFTER_ERROR_MS)
      }
    }
    return this.#connection as TestConnection
  }

  #failOver(to = (this.#at + 1) % this.#options.endpoints.length): void {
    this.#connection?.close()
    this.#connection = null
    this.#at = to
  }

  #reportViolation(what: string): void {
    if (this.violations.length < VIOLATIONS_MAX) this.violations.push(what)
  }

  #recordAcknowledged(): void {
    const nowMs = performance.now()
    this.acknowledged += 1
    this.#options.onAcknowledged(nowMs)
  }
}
