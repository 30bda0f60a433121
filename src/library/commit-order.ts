/**
 * The commits and key calls of one `Database` must apply in the order in which the application made them. Consecutive
 * commits are cheaper as a group (commit-groups.ts), but the members of a refused group are sent again, and a later call
 * could overtake them.
 *
 * No key call or commit is therefore in flight beside a group. Commits wait to form a group only while no other call is
 * queued behind them, so a mix of commits and key calls is still pipelined.
 */

import assert from 'node:assert/strict'
import { HoldfastError } from '../api/holdfast-error.ts'
import { IN_CALL_ORDER } from '../api/write-arguments.ts'
import { Queue } from '../base/containers/queue.ts'
import { DropSignal } from './abortable.ts'
import {
  type CommitArguments,
  canJoinGroup,
  commitGroup,
  divideCommits,
  GROUP_COMMITS_MAX,
  GroupBackoff,
} from './commit-groups.ts'
import { CLOSED, type Transport } from './transport.ts'

/** Only calls of one kind are in flight at a time. */
type Kind = 'ordered' | 'group'
/** A call that waits in the queue for its turn. */
type Held = {
  readonly kind: Kind
  readonly call: () => Promise<unknown>
  /** Set while the call is a commit that may join a group. */
  member: CommitArguments | null
  readonly resolve: (result: unknown) => void
  readonly reject: (error: unknown) => void
}

const KEY_OPERATIONS: ReadonlySet<string> = new Set(['command', 'transaction', 'wait', 'revision'])
const ROW_WRITES: ReadonlySet<string> = new Set(['write', 'update', 'delete', 'change'])
/**
 * The size of the smallest group. Fewer commits are sent separately, because they would save too little to delay other
 * calls.
 */
const GROUP_COMMITS_MIN = 3

export function orderCommits(transport: Transport): Transport {
  const order = new CommitOrder(transport)
  const send = transport.call.bind(transport) as (operation: string, ...args: unknown[]) => Promise<unknown>
  let isClosing = false
  // The arguments cannot change while a call waits: key calls have only strings, and the builder copies a commit.
  const call = (operation: string, ...args: unknown[]): Promise<unknown> => {
    if (isClosing) return Promise.reject(new HoldfastError(CLOSED))
    if (KEY_OPERATIONS.has(operation)) return order.run('ordered', () => send(operation, ...args))
    if (ROW_WRITES.has(operation)) order.flush()
    if (operation !== 'commit') return send(operation, ...args)
    // Send a commit with a signal on its own, because an abort could not remove it from a group.
    if (args.at(-1) instanceof DropSignal)
      return order.run('ordered', () => send(operation, ...args.toSpliced(-1, 0, ...IN_CALL_ORDER)))
    return order.commit(args as CommitArguments, () => send(operation, ...args, ...IN_CALL_ORDER))
  }
  const attempt: Transport['attempt'] = (args, keepsWaiting) =>
    new Promise((resolve, reject) => {
      if (isClosing) throw new HoldfastError(CLOSED)
      // Let later calls start once this attempt is overdue. Otherwise they would wait behind it, and never time out.
      void order.run('ordered', () => {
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
  readonly #transport: Transport
  readonly #held = new Queue<Held>()
  #kind: Kind = 'ordered'
  #running = 0
  /** The running commits that could have joined a group. */
  #runningMembers = 0
  /** The number of held calls that may not join a group. */
  #heldOthers = 0
  #isScheduled = false
  readonly #backoff = new GroupBackoff()

  constructor(transport: Transport) {
    this.#transport = transport
  }

  /** Runs `call` in call order, once no call of another kind is in flight. `call` must not throw synchronously. */
  run(kind: Kind, call: () => Promise<unknown>): Promise<unknown> {
    if (this.#held.length === 0 && this.#mayStart(kind)) return this.#start(kind, call)
    const result = this.#hold(kind, call, null)
    this.#advance()
    return result
  }

  /** Queues a commit that may join a group. If it joins none, `call` sends it on its own. */
  commit(member: CommitArguments, call: () => Promise<unknown>): Promise<unknown> {
    if (this.#backoff.skips() || !canJoinGroup(member)) return this.run('ordered', call)
    // Wait one microtask for further commits. This uses a promise, because fake timers replace `nextTick` and
    // `queueMicrotask`.
    if (!this.#isScheduled) void Promise.resolve().then(this.#advance)
    this.#isScheduled = true
    return this.#hold('ordered', call, member)
  }

  /** Sends the commits that wait only for the next microtask, so that a row write does not overtake them. */
  flush(): void {
    if (this.#isScheduled) this.#advance()
  }

  #hold(kind: Kind, given: Held['call'], member: Held['member']): Promise<unknown> {
    const call = this.#transport.startDeadline?.(given) ?? given
    if (member === null) this.#heldOthers += 1
    return new Promise((resolve, reject) => this.#held.push({ kind, call, member, resolve, reject }))
  }

  /**
   * Resolves once every call made so far has been sent, and none can be sent again as part of a refused group. Returns
   * null if that is already so.
   */
  started(): Promise<unknown> | null {
    const last = this.#held.at(this.#held.length - 1)
    if (last === undefined && (this.#kind !== 'group' || this.#running === 0)) return null
    return this.run(last?.kind ?? 'ordered', async () => {})
  }

  #mayStart(kind: Kind): boolean {
    return this.#running === 0 || kind === this.#kind
  }

  /** Starts held calls from the front of the queue, until one must wait for the running calls or for a group to form. */
  readonly #advance = (): void => {
    this.#isScheduled = false
    const held = this.#held
    for (let next = held.first; next !== undefined && this.#mayStart(next.kind); next = held.first) {
      if (this.#running === 0 && this.#startGroup()) return
      const canFormGroup = this.#heldOthers === 0 && this.#runningMembers + held.length > GROUP_COMMITS_MIN
      if (canFormGroup && this.#running > 0) return
      held.shift()
      if (next.member === null) this.#heldOthers -= 1
      else this.#runningMembers += 1
      const result = this.#start(next.kind, next.call, next.member === null ? this.#onEnd : this.#onMemberEnd)
      void result.then(next.resolve, next.reject)
    }
  }

  #start(kind: Kind, call: () => Promise<unknown>, onEnd = this.#onEnd): Promise<unknown> {
    assert(this.#mayStart(kind), 'only calls of one kind are in flight')
    this.#kind = kind
    this.#running += 1
    const result = call()
    void result.then(onEnd, () => {
      this.#ungroupHeld()
      onEnd()
    })
    return result
  }

  readonly #onEnd = (): void => {
    if (--this.#running === 0) this.#advance()
  }

  readonly #onMemberEnd = (): void => {
    this.#runningMembers -= 1
    this.#onEnd()
  }

  #startGroup(): boolean {
    let length = 0
    while (length < GROUP_COMMITS_MAX && this.#held.at(length)?.member) length += 1
    if (length < GROUP_COMMITS_MIN) return false
    const group = Array.from({ length }, () => this.#held.shift() as Held)
    void this.#start('group', () => this.#commitGroup(group))
    return true
  }

  /**
   * Divides the commits by Raft group and sends the parts concurrently. Members of a refused part return to the front
   * of the queue.
   */
  async #commitGroup(group: readonly Held[]): Promise<void> {
    const commitOf = ({ member }: Held): CommitArguments => member as CommitArguments
    const refused = new Set<Held>()
    const send = async (part: readonly Held[]): Promise<void> => {
      try {
        const results = await commitGroup(this.#transport, this.#backoff, part.map(commitOf))
        for (const [at, held] of part.entries())
          if (results === null) refused.add(held)
          else held.resolve(results[at])
      } catch (error) {
        this.#ungroupHeld()
        for (const { reject } of part) reject(error)
      }
    }
    await Promise.all(divideCommits(this.#backoff.routes, group, commitOf).map(send))
    if (refused.size === 0) return
    this.#held.prepend(group.filter((held) => refused.has(held)))
    this.#ungroupHeld()
  }

  /**
   * After a failure, lets all held commits go out separately. In an outage, one group after another would otherwise
   * wait for its own deadline.
   */
  #ungroupHeld(): void {
    if (this.#heldOthers === this.#held.length) return
    for (const held of this.#held.toArray()) held.member = null
    this.#heldOthers = this.#held.length
    this.#advance()
  }
}
