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
import { Layouts } from './layouts.ts'
import { STALE, TransactionGroups } from './transaction-groups.ts'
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

/** Later attempts preview every write, so a wrong prediction cannot repeat. */
const STAGING_ATTEMPTS = 2
/** So does an attempt closer than this to its deadline, because the error of a staged write reaches only a later attempt. */
const STAGING_LEFT_MS_MIN = 1_000
/** The errors of a commit that a preview of a staged write would have reported to the callback. */
const PREVIEWED_CODES: readonly unknown[] = [
  'parameterInvalid',
  'permissionDenied',
  'collectionNotFound',
  'databaseNotFound',
  'collectionNotLoaded',
]

/** The state that the transactions of one handle share. */
type Shared = {
  readonly layouts: Layouts
  readonly groups: TransactionGroups
  /** These often span Raft groups and are split, which must not stop the grouping of other transactions. */
  readonly shardedGroups: TransactionGroups
}
const handles = new WeakMap<object, Shared>()

export class Attempt {
  readonly touched: Touched = { read: new Set(), written: new Set() }
  readonly tx: Transaction
  readonly #transport: HandleTransport
  readonly #commit: AtomicBuilder
  readonly #rows: TransactionRows
  readonly #shared: Shared
  /** What the latest consecutive reads of rows wait for. They run concurrently. */
  #beforeReads: Promise<unknown> | null = null
  /** Other calls run one at a time, in call order. Resolves when all calls have ended. */
  #idle: Promise<unknown> = Promise.resolve()
  #hasEnded = false
  /** The calls that return no promise. One that fails rejects the commit. */
  readonly #unawaited: Promise<unknown>[] = []

  constructor(transport: HandleTransport, keys: Keys, attempt: number, leftMs: number) {
    this.#transport = transport
    this.#commit = new AtomicBuilder(transport)
    this.#shared = handles.get(transport) ?? {
      layouts: new Layouts(),
      groups: new TransactionGroups(transport),
      shardedGroups: new TransactionGroups(transport),
    }
    handles.set(transport, this.#shared)
    this.#rows = new TransactionRows(
      transport,
      this.touched,
      this.#shared.layouts,
      attempt <= STAGING_ATTEMPTS && leftMs >= STAGING_LEFT_MS_MIN,
    )
    const changes = new KeyChanges(transport, keys, this.#commit, this.touched)
    const methods = KEY_METHODS.map((name) => [
      name,
      async (...args: unknown[]) => this.#inTurn(changes.bind(name, args)),
    ])
    const collections = new Map<unknown, unknown>()
    this.tx = {
      attempt,
      keys: guardOptions(transport.policy, 'tx.keys', Object.fromEntries(methods) as TransactionKeys),
      collection: (handle: string | { readonly name: string }) => {
        if (!collections.has(handle)) collections.set(handle, this.#collection(handle))
        return collections.get(handle) as never
      },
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
    const { layouts } = this.#shared
    const groups = this.#rows.isSharded ? this.#shared.shardedGroups : this.#shared.groups
    return this.#commit.transact(options.isAborted === true, async (checks, commands) => {
      const args = [checks, commands, statements, options] as const
      try {
        return await (layouts.acceptsGroups
          ? groups.commit(...args)
          : this.#transport.call('transact', ...args))
      } catch (error) {
        const hasStaged = statements.some(([, observed]) => observed === 'staged')
        if (!hasStaged || !PREVIEWED_CODES.includes((error as { readonly code?: unknown }).code)) throw error
        layouts.clear()
        return STALE
      }
    })
  }

  #collection(handle: string | { readonly name: string }): TransactionCollection<Collection> {
    const run = (statement: Statement): Promise<unknown> =>
      this.#inTurn(() => this.#rows.run(statement), statement[0] === 'Query')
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

  #inTurn<Result>(call: () => Promise<Result>, isRead = false): Promise<Result> {
    this.#open()
    const earlier = this.#idle
    this.#beforeReads = isRead ? (this.#beforeReads ?? earlier) : null
    const result = (this.#beforeReads ?? earlier).then(call)
    const afterEarlier = (): Promise<unknown> => earlier
    this.#idle = result.then(afterEarlier, afterEarlier)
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
