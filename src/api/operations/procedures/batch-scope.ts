/** The tables, shards and generated keys that the gateway has prepared for a frame of calls. */

import type { ProcedureHost } from '../../../env/procedures.ts'
import type { CallingRound } from '../../../server/views/procedure-module.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import type { Draft } from '../../../state/tables/executor/draft.ts'
import type { CallBatch, KeyNeeds, ProcedureGrant } from '../../../state/tables/executor/procedure-calls.ts'
import type { ProcedureCode, ProcedureSession } from '../../procedure-contract.ts'

/** A call that runs out of keys asks for this many times as many, because it may be in the middle of a long loop. */
const KEYS_GROWTH = 4

/** A procedure that the frame may call. */
export type Granted = {
  readonly code: ProcedureCode
  readonly tables: ReadonlyMap<string, Table>
  readonly tableIds: ProcedureSession['tableIds']
  readonly queues: readonly string[]
  /** The most keys that one of its calls has generated or asked for, by table ID. */
  readonly keyCounts: Map<number, number>
}

/** Ends a call that can continue only after the gateway has met the frame's `needs`. */
export class NeedsKeys extends Error {}

export type ProcedureCodes = ReadonlyMap<string, ProcedureCode>

export type BatchParts = {
  readonly codes: ProcedureCodes
  readonly host: ProcedureHost
  readonly batch: CallBatch
  readonly drafts: readonly Draft[]
  readonly round: CallingRound
}

export class BatchScope {
  /** The planner draws only the seeds of samples, which need not be independent. */
  readonly random = { u32: (): number => (this.#seed = (this.#seed + 1) >>> 0) }
  #seed: number
  /** Each table, and the position among the drafts of each of its shards, by table ID. */
  readonly #tables = new Map<number, { readonly table: Table; readonly drafts: number[] }>()
  readonly #granted = new Map<string, Granted>()
  readonly #newKeys: ReadonlyMap<number, { next: number; readonly end: number }>
  #undeclared: KeyNeeds['undeclared']

  constructor({ codes, batch, drafts, round }: BatchParts) {
    this.#seed = batch.seed
    this.#newKeys = new Map(batch.newKeys.map(([id, next, count]) => [id, { next, end: next + count }]))
    for (const [at, draft] of drafts.entries()) {
      const known = this.#tables.get(draft.table.id) ?? { table: round.tableOf(draft), drafts: [] }
      known.drafts[draft.store.number] = at
      this.#tables.set(draft.table.id, known)
    }
    for (const grant of batch.grants) this.#grant(grant, codes.get(grant.name))
  }

  get needs(): KeyNeeds {
    const generated = [...this.#granted].flatMap(([name, { keyCounts }]) =>
      Array.from(keyCounts, ([table, count]) => [name, table, count] as const),
    )
    return { generated, undeclared: this.#undeclared }
  }

  /** Undefined if this node's module lacks the procedure, or declares more than the gateway's does. */
  procedureNamed(name: string): Granted | undefined {
    return this.#granted.get(name)
  }

  /** The position of a shard among the drafts. */
  draftOf({ id }: Table, number: number): number | undefined {
    return this.#tables.get(id)?.drafts[number]
  }

  /** Returns the first of `count` new keys. `total` includes those that the call has taken from the table before. */
  takeKeys({ keyCounts }: Granted, { id }: Table, count: number, total: number): number {
    const range = this.#newKeys.get(id) ?? { next: 0, end: 0 }
    const isShort = range.next + count > range.end
    const wanted = isShort && total > count ? KEYS_GROWTH * total : total
    keyCounts.set(id, Math.max(keyCounts.get(id) ?? 0, wanted))
    if (isShort) throw new NeedsKeys()
    range.next += count
    return range.next - count
  }

  refuseUndeclared({ id }: Table, keys: readonly number[]): never {
    this.#undeclared = [id, keys]
    throw new NeedsKeys()
  }

  #grant({ name, tables: ids, queues }: ProcedureGrant, code: ProcedureCode | undefined): void {
    const tables = new Map(ids.map(([alias, id]) => [alias, this.#tables.get(id)?.table as Table]))
    if (code?.tables.every((one) => tables.has(one.name)) && code.queues.every((one) => queues.includes(one)))
      this.#granted.set(name, { code, tables, tableIds: ids.join(), queues, keyCounts: new Map() })
  }
}
