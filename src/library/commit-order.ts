/**
 * Orders commits among the key calls of one `Database` during an upgrade from release 0.4, whose nodes do not. Each kind of call
 * then waits until the earlier calls of the other kind have ended. Consecutive commits run concurrently, as in that release.
 */
import { HoldfastError } from '../api/holdfast-error.ts'
import { CLOSED, type Transport } from './transport.ts'

type Kind = 'keys' | 'commit'
type Held = { readonly kind: Kind; readonly start: () => void }

const KINDS: ReadonlyMap<string, Kind> = new Map([
  ['command', 'keys'],
  ['transaction', 'keys'],
  ['wait', 'keys'],
  ['revision', 'keys'],
  ['commit', 'commit'],
])

export function orderCommits(transport: Transport): Transport {
  const order = new CommitOrder()
  const send = transport.call.bind(transport) as (operation: string, ...args: unknown[]) => Promise<unknown>
  let isClosing = false
  const call = (operation: string, ...args: unknown[]): Promise<unknown> => {
    if (isClosing) return Promise.reject(new HoldfastError(CLOSED))
    const kind = KINDS.get(operation)
    if (kind === undefined) return send(operation, ...args)
    if (kind === 'commit' && transport.isOrderEnforced !== false)
      return order.run('keys', () => send(operation, ...args, true))
    // The arguments cannot change while the call waits: key calls have only strings, and the builder copies a commit.
    return order.run(kind, () => send(operation, ...args))
  }
  const attempt: Transport['attempt'] = (args, keepsWaiting) =>
    new Promise((resolve, reject) => {
      if (isClosing) throw new HoldfastError(CLOSED)
      // An attempt that outlives its deadline stops holding later calls, which could otherwise never reach their own.
      void order.run('keys', () => {
        const ended = Promise.withResolvers<void>()
        const onOverdue = (): boolean => {
          ended.resolve()
          return !isClosing && keepsWaiting()
        }
        const reply = transport.attempt?.(args, onOverdue) ?? transport.call('command', args)
        void reply.then(resolve, reject).then(ended.resolve)
        return ended.promise
      })
    })
  return {
    attempt,
    env: transport.env,
    call: call as Transport['call'],
    wait: (args, signal) => transport.wait(args, signal),
    subscribe: (request, signal) => transport.subscribe(request, signal),
    close: () => {
      isClosing = true
      return order.started()?.then(() => transport.close()) ?? transport.close()
    },
  }
}

class CommitOrder {
  #kind: Kind = 'keys'
  #running = 0
  #held: Held[] = []
  #head = 0

  /** `call` must not throw. */
  run<Result>(kind: Kind, call: () => Promise<Result>): Promise<Result> {
    const isOpen = this.#head === this.#held.length && (this.#running === 0 || kind === this.#kind)
    if (isOpen) return this.#start(kind, call)
    return new Promise((resolve) => this.#held.push({ kind, start: () => resolve(this.#start(kind, call)) }))
  }

  /** Resolves when every call made so far has started. Null if they all have. */
  started(): Promise<void> | null {
    const last = this.#held.at(-1)
    return last === undefined ? null : this.run(last.kind, async () => {})
  }

  #start<Result>(kind: Kind, call: () => Promise<Result>): Promise<Result> {
    this.#kind = kind
    this.#running += 1
    const result = call()
    void result.then(this.#onEnd, this.#onEnd)
    return result
  }

  readonly #onEnd = (): void => {
    this.#running -= 1
    if (this.#running > 0 || this.#held.length === 0) return
    const { kind } = this.#held[this.#head] as Held
    while (this.#held[this.#head]?.kind === kind) this.#held[this.#head++]?.start()
    if (2 * this.#head < this.#held.length) return
    this.#held = this.#held.slice(this.#head)
    this.#head = 0
  }
}
