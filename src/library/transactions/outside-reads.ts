/**
 * Records the reads that one attempt makes outside `tx`, so that its commit can check them (outside-checks.ts). A read runs
 * on its own handle and returns committed data. Nothing here rejects it, or makes it wait for the transaction.
 *
 * A read that ends after the callback is not recorded, because the callback cannot have used its result.
 */

import { isDeepStrictEqual } from 'node:util'
import { STATEMENTS_MAX } from '../../api/arguments.ts'
import type { Check } from '../../api/operations/key-changes.ts'
import type { OpenedRead, ReadToken } from '../../api/operations/reads/read-only-operations.ts'
import type { Operations } from '../../api/operations/table.ts'
import type { Statements } from '../../api/operations/transaction-statements.ts'
import { sizeOf } from '../../api/operations/value-size.ts'
import { type RelatedResult, returnedParts } from '../../api/related-arguments.ts'
import type { ByteString } from '../../base/bytes.ts'
import { toWideJson } from '../../base/json/wide-json.ts'
import { isError, type Reply } from '../../state/keys/reply.ts'
import { copyOf } from '../copy-values.ts'
import type { Origin } from '../transport.ts'
import { keysReadBy } from './key-commands.ts'

/** The handle that makes a read. */
export type Reader = {
  readonly origin: Origin
  readonly send: (operation: keyof Operations, ...args: unknown[]) => Promise<unknown>
}

/** `args` follow the table's name. `text` identifies the call. */
export type TableRead = {
  readonly operation: string
  readonly table: string
  readonly args: readonly unknown[]
  readonly text: string
  readonly result: unknown
}

/** A read with its digest. `tenant` is null on an unsharded table. */
export type CheckedRead = { readonly checked: Statements[number]; readonly tenant: string | null }

/** The checks that a commit carries for the reads outside `tx`. */
export type Checks = { readonly keys: readonly Check[]; readonly reads: readonly CheckedRead[] }

const TABLE_READS: ReadonlySet<string> = new Set(
  'get query page scan count countBy aggregate search searchMany hybridSearch related'.split(' '),
)
/** The operation of a `TableRead` that stands for the rows which a read with relations has returned of one table. */
export const RETURNED_ROWS = 'returnedRows'
/** The limit on the results that an attempt keeps until its commit. */
export const RECORDED_BYTES_MAX: number = 64 * 1024 * 1024
/** No key has this revision, so a check of it makes the callback run again. */
const UNKNOWN_REVISION = Number.MAX_SAFE_INTEGER

export class OutsideReads {
  /** The handle of the transaction. */
  readonly origin: Origin
  readonly tableReads: TableRead[] = []
  /** The reads of the nested transactions, which have their digests already. */
  readonly nestedReads: CheckedRead[] = []
  readonly keyChecks: Check[] = []
  /** The reads have exceeded a limit, so some of them are missing. */
  isOverflowing = false
  readonly #isReserving: boolean
  /** The latest result or revision of each recorded read. A repeated read is recorded only if that has changed. */
  #latest: Map<string, unknown> | undefined
  /** The snapshots that the attempt has opened. An older one may never again match the current rows. */
  #snapshots: Set<string> | undefined
  #bytes = 0
  #hasEnded = false

  /** An attempt `isReserving` if the nodes may have reserved keys for it. */
  constructor(origin: Origin, isReserving: boolean) {
    this.origin = origin
    this.#isReserving = isReserving
  }

  get isEmpty(): boolean {
    return (
      this.tableReads.length + this.nestedReads.length + this.keyChecks.length === 0 && !this.isOverflowing
    )
  }

  end(): void {
    this.#hasEnded = true
  }

  /** Sends a call that has no effect, and records what it has read. The commit reaches only its own handle's databases. */
  run(reader: Reader, operation: keyof Operations, args: unknown[]): Promise<unknown> {
    const hasTables = reader.origin.database === this.origin.database
    const hasKeys = reader.origin.redisDatabase === this.origin.redisDatabase
    if (operation === 'transact') return this.#commitNested(reader, args, hasTables, hasKeys)
    if (hasTables && (TABLE_READS.has(operation) || operation === 'openRead' || operation === 'readAt'))
      return this.#readTable(reader, operation, args)
    const keys = hasKeys ? keysOf(operation, args) : []
    return keys.length > 0 ? this.#readKeys(reader, keys, operation, args) : reader.send(operation, ...args)
  }

  async #readTable({ send }: Reader, operation: keyof Operations, given: unknown[]): Promise<unknown> {
    // The caller may reuse its arguments while the call runs.
    const args = copyOf(given.filter((one) => !(one instanceof AbortSignal))) as unknown[]
    const result = await send(operation, ...given)
    if (operation === 'openRead') {
      const [token, first = null] = (result as OpenedRead | null) ?? []
      if (token !== undefined) (this.#snapshots ??= new Set()).add(token.id)
      if (first !== null) this.#addTableRead(args[1] as string, args[0] as string, args[2] as [], first)
    } else if (operation === 'related')
      this.#addRelatedRead(args as Parameters<Operations['related']>, result as RelatedResult)
    else if (operation !== 'readAt') this.#addTableRead(operation, args[0] as string, args.slice(1), result)
    else if (this.#snapshots?.has((args[0] as ReadToken).id))
      this.#addTableRead(args[1] as string, args[2] as string, args[3] as [], result)
    return result
  }

  /** The commit checks the whole read if it covers all its tables. The rows of each table count by themselves too, in case it does not. */
  #addRelatedRead([name, read, token]: Parameters<Operations['related']>, result: RelatedResult): void {
    if (token !== undefined && this.#snapshots?.has(token.id) !== true) return
    this.#addTableRead('related', name, [read], result)
    for (const [at, { table, fields, rows }] of returnedParts(read, result.rows).entries())
      this.#addTableRead(RETURNED_ROWS, read.tables[table - 1] ?? name, [{ fields }, read, at], rows)
  }

  #addTableRead(operation: string, table: string, given: readonly unknown[], result: unknown): void {
    if (this.#hasEnded || this.isOverflowing) return
    // Only the hits of a search are checked, so its query is not needed.
    const args = /search/i.test(operation) ? given.with(0, null) : given
    const text = toWideJson([operation, table, args])
    if (this.#isRepeated(text, result) || !this.#admit(text.length + sizeOf(result))) return
    // The handle decodes the result in place, and the application may edit it.
    const copy = copyOf(result)
    this.#latest?.set(text, copy)
    this.tableReads.push({ operation, table, args, text, result: copy })
  }

  /** Reads the revision of each key before its value, so that the revision is never the newer of the two. */
  async #readKeys(
    { send }: Reader,
    keys: readonly ByteString[],
    operation: keyof Operations,
    args: unknown[],
  ): Promise<unknown> {
    const [name = ''] = operation === 'command' ? (args[0] as ByteString[]) : []
    // In the handle's call order, the read could queue behind a write that waits for this attempt's reservation.
    const unordered = this.#isReserving ? unorderedCall(operation, name, args) : null
    const order = unordered === null ? [] : [true]
    const revisions = Promise.allSettled(keys.map((key) => send('revision', key, ...order)))
    const reply = await (unordered === null
      ? send(operation, ...args)
      : revisions.then(() => send(...unordered)))
    for (const [at, outcome] of (await revisions).entries()) {
      const revision = outcome.status === 'fulfilled' ? (outcome.value as Reply) : UNKNOWN_REVISION
      // The user may not watch the key, so no commit of that user could check it.
      if (isError(revision) && revision.text.startsWith('NOPERM')) continue
      // The check of an absent key would not notice a value that was set for the read and deleted again.
      const isUnknown = isError(revision) || (revision === null && showsValue(name, keys, reply as Reply))
      this.#addKeyCheck([keys[at] as ByteString, isUnknown ? UNKNOWN_REVISION : (revision as number | null)])
    }
    return reply
  }

  #addKeyCheck(check: Check): void {
    const [text, revision] = [`key ${check[0]}`, check[1]]
    if (this.#hasEnded || this.#isRepeated(text, revision) || !this.#admit(text.length)) return
    this.#latest?.set(text, revision)
    this.keyChecks.push(check)
  }

  /** A nested transaction that only reads may commit. Its reads then count as reads of this attempt. */
  async #commitNested(
    { send }: Reader,
    args: unknown[],
    hasTables: boolean,
    hasKeys: boolean,
  ): Promise<unknown> {
    const [checks, , statements, { tenant = null }] = args as Parameters<Operations['transact']>
    const result = (await send('transact', ...args)) as Awaited<ReturnType<Operations['transact']>>
    if (result.kind !== 'committed' || this.#hasEnded) return result
    if (hasKeys) for (const check of checks) this.#addKeyCheck(check)
    for (const checked of hasTables ? statements : []) {
      // The later reads of an aborted transaction have seen its own writes.
      if (checked[0][0] !== 'Query' || !this.#admit(sizeOf(checked))) break
      this.nestedReads.push({ checked, tenant })
    }
    return result
  }

  #isRepeated(text: string, result: unknown): boolean {
    this.#latest ??= new Map()
    return this.#latest.has(text) && isDeepStrictEqual(this.#latest.get(text), result)
  }

  #admit(bytes: number): boolean {
    this.#bytes += bytes
    this.isOverflowing ||=
      this.#bytes > RECORDED_BYTES_MAX || this.tableReads.length + this.nestedReads.length >= STATEMENTS_MAX
    return !this.isOverflowing
  }
}

/** The Redis commands that a call executes. */
export function commandsOf(
  operation: keyof Operations,
  [first, second]: readonly unknown[],
): readonly (readonly ByteString[])[] {
  if (operation === 'command' || operation === 'unorderedCommand') return [first as ByteString[]]
  if (operation === 'transaction') return first as ByteString[][]
  return operation === 'commit' || operation === 'transact' ? (second as ByteString[][]) : []
}

function keysOf(operation: keyof Operations, args: readonly unknown[]): ByteString[] {
  if (operation === 'revision') return [args[0] as ByteString]
  const checked = operation === 'commit' ? (args[0] as Check[]).map(([key]) => key) : []
  return [...new Set([...checked, ...commandsOf(operation, args).flatMap(keysReadBy)])]
}

/** The form of a key read that bypasses the call order of its handle. Null if it has none, because it may block or is a batch. */
function unorderedCall(
  operation: keyof Operations,
  command: string,
  [first, ...signal]: readonly unknown[],
): Parameters<Reader['send']> | null {
  if (operation === 'revision') return [operation, first, true, ...signal]
  return operation === 'command' && !/^xread$/i.test(command) ? ['unorderedCommand', first, ...signal] : null
}

/** Whether the reply of a read shows that its only key exists. It knows the commands that `tx.keys` has too. */
function showsValue(name: string, keys: readonly ByteString[], reply: Reply): boolean {
  if (keys.length > 1 || !/^(get|exists|hgetall)$/i.test(name) || isError(reply)) return false
  if (typeof reply !== 'object' || reply === null) return reply !== null && reply !== 0
  return ('entries' in reply && Array.isArray(reply.entries) ? reply.entries : (reply as Reply[])).length > 0
}
