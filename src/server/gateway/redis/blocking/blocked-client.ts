/**
 * Runs one blocking command at its gateway. It attempts the command, registers a ticket (a place in the leader's wait queue,
 * see wait-queues.ts), checks the keys, and sleeps until it is woken. Checking after the ticket is registered closes the gap
 * in which a push could go unnoticed.
 *
 * Failure model: an attempt that is under way always finishes, because it may have removed an element. An error from the
 * cluster ends the command.
 */
import type { ByteString } from '../../../../base/bytes.ts'
import {
  type BlockedCommand,
  type BlockingRequest,
  isEmptyReply,
} from '../../../../redis/blocking-request.ts'
import { internalCommand, type ParsedCommand } from '../../../../redis/data-request.ts'
import { WRONG_TYPE } from '../../../../state/keys/errors.ts'
import { isError, type Reply, type StatusReply } from '../../../../state/keys/reply.ts'
import { probeData } from './probe-data.ts'

export type BlockedClientHost = {
  readonly execute: (command: ParsedCommand) => Promise<Reply>
  /** Registers or renews the ticket, and arranges a call of `signal` for the next renewal. */
  readonly enqueue: () => Promise<unknown>
}

type Outcome = { readonly reply: Reply; readonly isServed: boolean }

export class BlockedClient implements BlockedCommand {
  readonly #request: BlockingRequest
  readonly #host: BlockedClientHost
  #command: ParsedCommand
  /** Set once the wait is interrupted. */
  #end: { readonly reply: Reply } | null = null
  #signal: 'wake' | 'renew' | null = null
  #onChange: () => void = () => {}
  /** The last entry ID of each stream before the previous attempt. */
  #seen: string | null = null

  /** Callers of `attemptNow`, for the next attempt that starts. */
  #watchers: ((hasEnded: boolean) => void)[] = []
  /** The first attempt found nothing. */
  #hasWaited = false
  #hasEnded = false

  constructor(request: BlockingRequest, host: BlockedClientHost) {
    this.#request = request
    this.#host = host
    this.#command = request.command
  }

  interrupt(reply: Reply): void {
    this.#end ??= { reply }
    this.#onChange()
  }

  signal(signal: 'wake' | 'renew'): void {
    if (this.#signal !== 'wake') this.#signal = signal
    this.#onChange()
  }

  get hasWaited(): boolean {
    return this.#hasWaited
  }

  /** Starts another attempt. Resolves with false if it finds nothing, and with true once the command has ended. */
  attemptNow(): Promise<boolean> {
    if (this.#hasEnded) return Promise.resolve(true)
    return new Promise((resolve) => {
      this.#watchers.push(resolve)
      this.signal('wake')
    })
  }

  /** Runs the command until it ends. `isServed` is true if the reply comes from a successful attempt. */
  async run(): Promise<Outcome> {
    const outcome = await this.#attemptUntilServed()
    this.#hasEnded = true
    for (const resolve of this.#watchers.splice(0)) resolve(true)
    return outcome
  }

  async #attemptUntilServed(): Promise<Outcome> {
    let reply = (await this.#resolveLastIds()) ?? (await this.#host.execute(this.#command))
    while (isEmptyReply(reply)) {
      this.#hasWaited = true
      const readiness = this.#watchers.length > 0 || this.#signal === 'wake' || (await this.#untilReady())
      if (this.#end !== null) return { reply: this.#end.reply, isServed: false }
      if (readiness !== true) return { reply: readiness, isServed: false }
      // The attempt covers only the wakeups that precede it.
      this.#signal = null
      const watchers = this.#watchers.length
      reply = await this.#host.execute(this.#command)
      // Keep waiting if the key has another type, unless the command reads from a queue or a consumer group.
      const { type, consumerGroup } = this.#request
      if (isWrongType(reply) && type !== 'queue' && consumerGroup === null && !(await this.#hasWantedType()))
        reply = null
      if (isEmptyReply(reply)) for (const resolve of this.#watchers.splice(0, watchers)) resolve(false)
    }
    return { reply, isServed: !isError(reply) }
  }

  /** Resolves with true when an attempt is worthwhile, or with an error. An interrupt ends it at once. */
  async #untilReady(): Promise<Reply | true> {
    for (let isRenewal = false; this.#end === null; isRenewal = true) {
      this.#signal = null
      const check = this.#host.enqueue().then(() => this.#check(isRenewal))
      const readiness = await this.#race(check, () => this.#signal === 'wake')
      if (readiness !== null) return readiness
      await this.#race(null, () => this.#signal !== null)
      if (this.#signal === 'wake') return true
    }
    return null
  }

  /** Resolves with null if the condition or an interrupt comes first. */
  #race(work: Promise<Reply | true> | null, condition: () => boolean): Promise<Reply | true> {
    return new Promise((resolve, reject) => {
      this.#onChange = () => {
        if (this.#end !== null || condition()) resolve(null)
      }
      this.#onChange()
      work?.then(resolve, reject)
    })
  }

  /** True if the keys may have data, null if not, or an error. */
  async #check(isRenewal: boolean): Promise<Reply | true> {
    if (this.#end !== null || this.#signal === 'wake') return null
    const { type } = this.#request
    // An empty queue exists, so its type says nothing. The command itself only reads.
    if (type === 'queue') return !isEmptyReply(await this.#host.execute(this.#command)) || null
    // A lost wakeup may have been for XGROUP DESTROY or SETID, which leave the last ID unchanged.
    if (isRenewal && this.#request.consumerGroup !== null)
      return !isEmptyReply(await probeData(this.#request, this.#command, this.#host.execute)) || null
    const states = await (type === 'stream' ? this.#lastIds() : this.#types())
    const failure = states.find(isError)
    if (failure !== undefined) return failure
    if (type !== 'stream') return states.includes(type) || null
    const before = this.#seen
    this.#seen = JSON.stringify(states)
    return this.#seen !== before || null
  }

  async #hasWantedType(): Promise<boolean> {
    return this.#request.type !== 'stream' && (await this.#types()).includes(this.#request.type)
  }

  /** XREAD's `$` means the last entry at the start of the wait. Resolves with an error or null. */
  async #resolveLastIds(): Promise<Reply> {
    const { type, keys, consumerGroup, command } = this.#request
    const first = command.args.length - keys.length
    if (type !== 'stream' || consumerGroup !== null || !command.args.includes('$', first)) return null
    const ids = await this.#lastIds()
    const failure = ids.find(isError)
    if (failure !== undefined) return failure
    const args = command.args.map((arg, at) =>
      at >= first && arg === '$' ? (ids[at - first] as ByteString) : arg,
    )
    this.#command = { ...command, args }
    this.#seen = JSON.stringify(ids)
    return null
  }

  async #types(): Promise<readonly Reply[]> {
    const replies = await this.#readEach((key) => ['type', key])
    return replies.map((reply) => (isError(reply) ? reply : (reply as StatusReply).text))
  }

  async #lastIds(): Promise<readonly Reply[]> {
    const replies = await this.#readEach((key) => ['xrevrange', key, '+', '-', 'count', '1'])
    return replies.map((reply) => {
      if (isError(reply) && !isWrongType(reply)) return reply
      return (reply as readonly (readonly Reply[])[])[0]?.[0] ?? '0-0'
    })
  }

  #readEach(argsOf: (key: ByteString) => readonly ByteString[]): Promise<readonly Reply[]> {
    const { keys, command } = this.#request
    return Promise.all(keys.map((key) => this.#host.execute(internalCommand(argsOf(key), command.database))))
  }
}

function isWrongType(reply: Reply): boolean {
  return isError(reply) && reply.text === WRONG_TYPE.text
}
