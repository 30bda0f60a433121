/**
 * The builder of `db.atomic()`. Each method copies its arguments, so the caller can reuse a buffer before the commit is sent.
 * The node validates the rows and plans the commit.
 */

import type { Argument, Id } from '../api/api.ts'
import { checkOptions, invalidArgument, refuseUnknownOptions } from '../api/arguments.ts'
import type { AtomicOperation, CommitResult, Revision } from '../api/atomic-types.ts'
import { HoldfastError } from '../api/holdfast-error.ts'
import { toJsonText } from '../api/json-text.ts'
import type { Check } from '../api/operations/key-changes.ts'
import type { Operations } from '../api/operations/table.ts'
import type { RowChange } from '../api/operations/write-operations.ts'
import type { BatchOptions, Job, JobOptions } from '../api/queue-types.ts'
import { errorOf } from '../api/reply-error.ts'
import type { InsertOptions, LimitOptions } from '../api/write-types.ts'
import { type ByteString, bytesToUtf8 } from '../base/bytes.ts'
import { QUEUE_GUARD } from '../state/keys/types/queue/queue-limits.ts'
import { droppable } from './abortable.ts'
import { copyOf } from './copy-values.ts'
import type { HandleTransport } from './handle-policy.ts'
import { checkWrittenKey, decodeReply, encodeArgument, encodeCommand, refuseTtl } from './keys.ts'
import { type Lease, leaseOf } from './queues/lease.ts'
import { addCommand, batchCommands } from './queues/queue-calls.ts'
import { type RowChanges, rowChanges } from './tables/row-changes.ts'
import { declaredFields } from './tables/tables.ts'
import { trace } from './tracing.ts'

type Named = string | { readonly name: string }
type Send = (checks: Check[], commands: ByteString[][]) => ReturnType<Operations['commit']>
type Expiry = { readonly ttlMs?: number }

export class AtomicBuilder implements AtomicOperation {
  readonly #transport: Pick<HandleTransport, 'call' | 'policy'>
  readonly #checkedKeys: Argument[] = []
  readonly #checks: Check[] = []
  readonly #commands: ByteString[][] = []
  /** The positions of the commands that continue a batch. The caller sees one command and one reply for each batch. */
  #continuations: Set<number> | undefined
  readonly #changes: RowChange[] = []
  #leases: Set<Lease> | undefined
  /**
   * An error that a builder method has found, such as an invalid TTL or a lack of memory. `commit()` rejects with it,
   * as it does for a command that fails.
   */
  #refusal: HoldfastError | null = null
  readonly #isStandalone: boolean
  #hasCommitted = false

  /** A builder `isStandalone` if the application calls its `commit()`. A transaction commits its own builder. */
  constructor(transport: Pick<HandleTransport, 'call' | 'policy'>, isStandalone = true) {
    this.#transport = transport
    this.#isStandalone = isStandalone
  }

  /** Whether `value` is a builder whose `commit()` was never called. */
  static isUncommitted(value: unknown): boolean {
    return value instanceof AtomicBuilder && !value.#hasCommitted
  }

  check(key: Argument, revision: Revision): this {
    this.#checks.push([encodeArgument(key), revision])
    this.#checkedKeys.push(key)
    return this
  }

  set(key: Argument, value: Argument, options: Expiry = {}): this {
    checkOptions('set() of an atomic commit', options, ['ttlMs'])
    checkWrittenKey(key)
    if (options.ttlMs === undefined) return this.command('set', key, value, QUEUE_GUARD)
    this.#refusal ??= refuseTtl(options.ttlMs)
    return this.command('set', key, value, 'px', options.ttlMs, QUEUE_GUARD)
  }

  setJson(key: Argument, value: unknown, options?: Expiry): this {
    return this.set(key, toJsonText(value, 'the value'), options)
  }

  delete(key: Argument): this {
    return this.command('del', key)
  }

  command(...args: Argument[]): this {
    this.#commands.push(encodeCommand(args))
    return this
  }

  insertRows(table: Named, rows: readonly object[], options: InsertOptions = {}): this {
    checkOptions('insertRows()', options, ['onConflict'])
    return this.#put(table, 'Insert', rows, options)
  }

  upsertRows(
    table: Named,
    rows: readonly object[],
    options?: { readonly by?: unknown; readonly update?: unknown },
  ): this {
    refuseUnknownOptions('upsertRows()', options, ['by', 'update'])
    // An `update` that is present but undefined is refused, so an absent one must stay absent.
    const update = options?.update
    const hasUpdate = update !== undefined || Object.hasOwn(options ?? {}, 'update')
    return this.#put(table, 'Upsert', rows, { by: options?.by, ...(hasUpdate && { update }) })
  }

  #put(table: Named, ...args: Parameters<RowChanges['put']>): this {
    try {
      this.#add(this.#changesTo(table).put(...args))
    } catch (error) {
      if (!(error instanceof HoldfastError) || error.code !== 'memoryExhausted') throw error
      this.#refusal ??= error
    }
    return this
  }

  updateRows(table: Named, ids: unknown, changes: unknown, options?: LimitOptions): this {
    return this.#add(this.#changesTo(table).update('update', ids, changes, limitOf('updateRows()', options)))
  }

  updateManyRows(table: Named, rows: unknown, changes: unknown, options?: LimitOptions): this {
    const limit = limitOf('updateManyRows()', options)
    return this.#add(this.#changesTo(table).update('updateMany', withTests(table, rows), changes, limit))
  }

  deleteRows(table: Named, ids: unknown, options?: LimitOptions): this {
    return this.#add(this.#changesTo(table).delete('delete', ids, limitOf('deleteRows()', options)))
  }

  deleteManyRows(table: Named, rows: unknown, options?: LimitOptions): this {
    const limit = limitOf('deleteManyRows()', options)
    return this.#add(this.#changesTo(table).delete('deleteMany', withTests(table, rows), limit))
  }

  #add(change: RowChange): this {
    this.#changes.push(change)
    return this
  }

  #changesTo(table: Named): RowChanges {
    const name = nameOf(table)
    return rowChanges(
      name,
      this.#transport.policy.namedRules.forWrite(name, declaredFields(table)),
      copyOf,
      'Rows',
    )
  }

  enqueue(queue: Named, data: unknown, options?: JobOptions): this {
    return this.command(...addCommand(nameOf(queue, 'queue'), data, options))
  }

  enqueueBatch(queue: Named, items: readonly unknown[], options: BatchOptions<unknown>): this {
    for (const [at, command] of batchCommands(nameOf(queue, 'queue'), items, options).entries()) {
      if (at > 0) (this.#continuations ??= new Set()).add(this.#commands.length)
      this.#commands.push(encodeCommand(command))
    }
    return this
  }

  complete(job: Job<unknown>): this {
    const lease = leaseOf(job)
    this.#leases ??= new Set()
    if (this.#leases.has(lease)) throw invalidArgument('the commit already completes this job')
    this.#leases.add(lease)
    if (this.#isStandalone) lease.expectsCommit = true
    return this.command('holdfast.qcomplete', lease.queue, job.id, job.token)
  }

  async commit(options?: unknown): Promise<CommitResult> {
    this.#hasCommitted = true
    refuseUnknownOptions('commit()', options, ['signal'])
    const send: Send = (checks, commands) =>
      droppable(this.#transport, options).call('commit', checks, commands, [...this.#changes])
    return this.#track(trace('atomic.commit', undefined, () => this.#commit(send)))
  }

  /** Commits the checks and commands as part of a transaction, or only validates the checks if it `isAborted`. */
  transact(isAborted: boolean, send: Send): Promise<CommitResult> {
    return isAborted ? this.#commit((checks) => send(checks, [])) : this.#track(this.#commit(send), true)
  }

  /**
   * Reports the outcome to the leases of the jobs that the commit completes. With `isRetried`, a failed check is not
   * reported as a failure, because another attempt follows.
   */
  #track(result: Promise<CommitResult>, isRetried = false): Promise<CommitResult> {
    for (const lease of this.#leases ?? [])
      lease.track(result.then(({ ok }) => ok || (isRetried ? null : false)))
    return result
  }

  async #commit(send: Send): Promise<CommitResult> {
    if (this.#refusal !== null) throw this.#refusal
    const result = await send([...this.#checks], [...this.#commands])
    switch (result.kind) {
      case 'stale':
        return { ok: false, failedChecks: [] }
      case 'committed':
        return {
          ok: true,
          replies: result.replies.filter((_, at) => !this.#continuations?.has(at)).map(decodeReply),
          ...rowResults(result.results),
        }
      case 'checksFailed':
        return { ok: false, failedChecks: result.positions.map((at) => this.#checkedKeys[at] as Argument) }
      case 'commandFailed': {
        const { code, message } = errorOf(result.error)
        const name = bytesToUtf8(this.#commands[result.position]?.[0] ?? '').toUpperCase()
        const hidden = [...(this.#continuations ?? [])].filter((at) => at <= result.position).length
        const failed = `command ${result.position + 1 - hidden} of the commit (${name}) failed, so nothing was written`
        throw new HoldfastError({ code, message: `${failed}: ${message}` })
      }
      case 'error':
        throw errorOf(result)
    }
  }
}

/** The handle that `relate()` has returned converts the conditions on its relations. */
function withTests(table: Named, condition: unknown): unknown {
  return declaredFields(table).withTests?.(condition) ?? condition
}

function limitOf(what: string, options: LimitOptions | undefined): Required<LimitOptions> {
  refuseUnknownOptions(what, options, ['limit'])
  return { limit: options?.limit }
}

function rowResults(results: readonly unknown[] | undefined): { inserted?: Id[][]; updated?: number[] } {
  if (results === undefined) return {}
  return {
    inserted: results.filter(Array.isArray),
    updated: results.filter((one) => typeof one === 'number'),
  }
}

export function nameOf(handle: Named, kind: string = 'table'): string {
  const name: unknown = typeof handle === 'string' ? handle : (handle as { name: unknown } | null)?.name
  if (typeof name !== 'string') throw invalidArgument(`a ${kind} is given as its name or its handle`)
  return name
}
