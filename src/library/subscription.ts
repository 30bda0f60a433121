/** The application's handle on a subscription: buffers its messages until the application iterates over them. */

import type { Argument, Message, SubscribeOptions, Subscription } from '../api/api.ts'
import { checkOptions, invalidArgument } from '../api/arguments.ts'
import { HoldfastError } from '../api/holdfast-error.ts'
import { type ByteString, bytesToBuffer, bytesToUtf8 } from '../base/bytes.ts'
import { Queue } from '../base/containers/queue.ts'
import { signalOf } from './abortable.ts'
import { encodeArgument } from './keys.ts'
import { outside } from './transactions/callback-context.ts'
import { CLOSED, type Transport } from './transport.ts'

/** The maximum size of the buffered messages. It equals the limit that a node applies to a subscriber. */
const BUFFERED_BYTES_MAX = 32 * 1024 * 1024
const MESSAGE_OVERHEAD_BYTES = 64

/** `closing` aborts when the database closes. */
export async function subscribe(
  transport: Transport,
  closing: AbortSignal,
  channels: Argument | readonly Argument[],
  options: SubscribeOptions,
): Promise<Subscription> {
  checkOptions('subscribe()', options, ['pattern', 'signal', 'onResubscribe'])
  const { pattern = false, onResubscribe = () => undefined } = options
  const names = (Array.isArray(channels) ? channels : [channels]).map(encodeArgument)
  if (names.length === 0) throw invalidArgument('subscribe() requires a channel')
  if (typeof onResubscribe !== 'function') throw invalidArgument('onResubscribe must be a function')
  const signal = signalOf(options)
  signal?.throwIfAborted()
  if (closing.aborted) throw new HoldfastError(CLOSED)
  const inbox = new Inbox(signal === undefined ? [closing] : [closing, signal])
  try {
    await transport.subscribe(
      {
        isPattern: Boolean(pattern),
        names,
        onMessage: (channel, payload) => inbox.add(channel, payload),
        // Run the callback in a microtask, so that an exception in it cannot silently end the subscription.
        onResubscribe: () => queueMicrotask(() => outside(onResubscribe)),
        onError: (error) => inbox.end(error),
      },
      inbox.ended,
    )
  } catch (error) {
    inbox.end(null)
    throw error
  }
  const close = async (): Promise<void> => inbox.end(null)
  return { close, [Symbol.asyncDispose]: close, [Symbol.asyncIterator]: () => inbox.messages() }
}

class Inbox {
  readonly #messages = new Queue<readonly [channel: ByteString, payload: ByteString]>()
  readonly #controller = new AbortController()
  #bytes = 0
  #failure: HoldfastError | null = null
  #change: PromiseWithResolvers<void> | null = null

  constructor(signals: readonly AbortSignal[]) {
    for (const signal of signals)
      signal.addEventListener('abort', () => this.end(null), { signal: this.ended })
  }

  get ended(): AbortSignal {
    return this.#controller.signal
  }

  add(channel: ByteString, payload: ByteString): void {
    if (this.ended.aborted) return
    if (this.#bytes > BUFFERED_BYTES_MAX) {
      const message = `the subscription ended because ${BUFFERED_BYTES_MAX} bytes of messages were not read`
      this.end(new HoldfastError({ code: 'overloaded', message, hint: 'Read faster, or use a stream.' }))
      return
    }
    this.#bytes += channel.length + payload.length + MESSAGE_OVERHEAD_BYTES
    this.#messages.push([channel, payload])
    this.#notify()
  }

  /**
   * Ends the subscription. The iterator throws `failure` after the buffered messages. If `failure` is null, it ends
   * immediately.
   */
  end(failure: HoldfastError | null): void {
    if (failure === null) this.#messages.takeAll()
    if (this.ended.aborted) return
    this.#failure = failure
    this.#controller.abort()
    this.#notify()
  }

  async *messages(): AsyncGenerator<Message> {
    try {
      while (this.#messages.length > 0 || !this.ended.aborted) {
        const [channel, payload] = this.#messages.shift() ?? []
        if (channel === undefined || payload === undefined) {
          this.#change ??= Promise.withResolvers()
          await this.#change.promise
          continue
        }
        this.#bytes -= channel.length + payload.length + MESSAGE_OVERHEAD_BYTES
        const bytes = bytesToBuffer(payload)
        yield { channel: bytesToUtf8(channel), text: bytes.toString(), bytes }
      }
      if (this.#failure !== null) throw this.#failure
    } finally {
      this.end(null)
    }
  }

  #notify(): void {
    this.#change?.resolve()
    this.#change = null
  }
}
