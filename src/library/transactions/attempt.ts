/** One run of a transaction's callback: the `tx` that it receives, and its commit. */
import type { Collection, Keys, Transaction } from '../../api/api.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { CallOperation, Operations } from '../../api/operations/table.ts'
import type { Statement } from '../../api/operations/transaction-operations.ts'
import type { ChangeResult } from '../../api/operations/write-operations.ts'
import type { TransactionCollection, TransactionKeys } from '../../api/transaction-types.ts'
import { takeSignal } from '../abortable.ts'
import { AtomicBuilder, copyOf, nameOf } from '../atomic.ts'
import { createCollection, declaredFields } from '../collections.ts'
import type { HandleTransport } from '../handle-policy.ts'
import { guardOptions } from '../unknown-options.ts'
import { KeyChanges } from './transaction-keys.ts'
import { type Touched, TransactionRows } from './transaction-rows.ts'

const KEY_METHODS = [
  'get',
  'getBytes',
  'getJson',
  'getFields',
  'has',
  'set',
  'setJson',
  'setFields',
  'delete',
  'increment',
] as const

export class Attempt {
  readonly touched: Touched = { read: new Set(), written: new Set() }
  readonly tx: Transaction
  readonly #transport: HandleTransport
  readonly #commit: AtomicBuilder
  readonly #rows: TransactionRows
  /** Calls run one at a time, in call order. Resolves when the last one has ended. */
  #idle: Promise<unknown> = Promise.resolve()
  #hasEnded = false
  /** The calls that return no promise. One that fails rejects the commit. */
  readonly #unawaited: Promise<unknown>[] = []

  constructor(transport: HandleTransport, keys: Keys, attempt: number) {
    this.#transport = transport
    this.#commit = new AtomicBuilder(transport)
    this.#rows = new TransactionRows(transport, this.touched)
    const changes = new KeyChanges(transport, keys, this.#commit, this.touched)
    const methods = KEY_METHODS.map((name) => [
      name,
      async (...args: unknown[]) => this.#inTurn(changes.bind(name, args)),
    ])
    this.tx = {
      attempt,
      keys: guardOptions(transport.policy, 'tx.keys', Object.fromEntries(methods) as TransactionKeys),
      collection: (handle: string | { readonly name: string }) => this.#collection(handle) as never,
      command: (name, ...given) => {
        const args = given.map(copyOf) as typeof given
        this.#unawaited.push(this.#inTurn(async () => changes.command(name, args)))
      },
      enqueue: (queue, data, options) => void this.#open().enqueue(queue, data, options),
      enqueueBatch: (queue, items, options) => void this.#open().enqueueBatch(queue, items, options),
      complete: (job) => void this.#open().complete(job),
    }
  }

  /** Runs the callback, and waits for the calls that it has started. */
  async run<Result>(callback: (tx: Transaction) => Result | Promise<Result>): Promise<Result> {
    try {
      const result = await callback(this.tx)
      await Promise.all(this.#unawaited)
      return result
    } finally {
      this.#hasEnded = true
      await this.#idle
    }
  }

  /** False if something that the attempt has read has changed. Nothing was written then. */
  async commit(options: Parameters<Operations['transact']>[3]): Promise<boolean> {
    const { statements } = this.#rows
    return this.#commit.transact(options.isAborted === true, (checks, commands) =>
      this.#transport.call('transact', checks, commands, statements, options),
    )
  }

  #collection(handle: string | { readonly name: string }): TransactionCollection<Collection> {
    const run = (statement: Statement): Promise<unknown> => this.#inTurn(() => this.#rows.run(statement))
    const call = (operation: 'get', name: string, ...args: unknown[]): Promise<unknown> => {
      takeSignal(args)
      return run(['Query', name, operation, copyOf(args) as unknown[]])
    }
    const whole = createCollection(
      { call: call as CallOperation, policy: this.#transport.policy },
      nameOf(handle),
      declaredFields(handle),
      {
        send: (change) => run(change) as Promise<ChangeResult>,
        copy: copyOf,
      },
    )
    const names = ['name', 'get', 'getBy', 'query', 'count', 'insert', 'upsert', 'update', 'delete'] as const
    return Object.fromEntries(names.map((name) => [name, whole[name]])) as TransactionCollection<Collection>
  }

  #inTurn<Result>(call: () => Promise<Result>): Promise<Result> {
    this.#open()
    const result = this.#idle.then(call)
    this.#idle = Promise.allSettled([result])
    return result
  }

  #open(): AtomicBuilder {
    if (!this.#hasEnded) return this.#commit
    throw new HoldfastError({
      code: 'closed',
      message: 'the transaction has ended; await every call on tx inside its callback',
    })
  }
}
