/** The key record of an aggregate during one command: type check, version, expiry, saving and notifications. */
import type { ByteString } from '../../../../base/bytes.ts'
import { WRONG_TYPE } from '../../errors.ts'
import {
  type AggregateRecord,
  type AggregateType,
  canBeEmpty,
  type FieldExpiryRecord,
  makeAggregateRecord,
  NO_EXPIRY,
  NO_MEMBERS,
  parseAggregate,
  recordExpireMs,
  recordType,
  ValueType,
} from '../../record.ts'
import { memberPrefix } from '../../record-keys.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { fail, loaded } from './control-flow.ts'

const EVENT_CLASSES = {
  [ValueType.hash]: 'h',
  [ValueType.list]: 'l',
  [ValueType.set]: 's',
  [ValueType.sortedSet]: 'z',
  [ValueType.stream]: 't',
  [ValueType.queue]: 'd',
} as const

export class AggregateKey {
  readonly transaction: KvTransaction
  readonly entry: KeyEntry
  readonly type: AggregateType
  /** Null if the key does not exist or is being replaced. */
  readonly stored: AggregateRecord | null
  expireMs: number = NO_EXPIRY
  #version: number
  #prefix: ByteString | null = null

  /** With `mode` 'replace', starts an empty aggregate without expiry that replaces the key's value of any type. */
  constructor(transaction: KvTransaction, entry: KeyEntry, type: AggregateType, mode?: 'replace') {
    this.transaction = transaction
    this.entry = entry
    this.type = type
    const record = mode === 'replace' ? null : entry.live
    if (record !== null && recordType(record) !== type) fail(WRONG_TYPE)
    if (record !== null) this.expireMs = recordExpireMs(record)
    this.stored = record === null ? null : parseAggregate(record)
    this.#version = this.stored?.version ?? NO_MEMBERS
  }

  get hasMembers(): boolean {
    return this.#version !== NO_MEMBERS
  }

  /** Assigned on first use. A command can assign a version to only one aggregate. */
  version(): number {
    if (this.#version === NO_MEMBERS) this.#version = loaded(this.transaction.revision())
    return this.#version
  }

  /** The common prefix of all records of the aggregate except the key record. */
  prefix(): ByteString {
    this.#prefix ??= memberPrefix(this.entry.slot, this.version())
    return this.#prefix
  }

  /** Writes the key record and emits the events. An empty aggregate is deleted, unless it is a stream or a queue. */
  save(
    count: number,
    body: ByteString,
    events: readonly string[],
    fieldExpiry: FieldExpiryRecord | null = null,
  ): void {
    const { transaction, entry, type } = this
    if (count > 0 || canBeEmpty(type)) {
      const record = makeAggregateRecord(
        type,
        { version: this.#version, count, body, fieldExpiry },
        this.expireMs,
      )
      transaction.putRecord(entry, record)
      this.notify(events)
      return
    }
    const existed = entry.live !== null
    if (this.stored === null) transaction.removeRecord(entry)
    else {
      this.notify(events)
      transaction.removeEmptied(entry)
    }
    if (existed) transaction.notify('g', 'del', entry)
  }

  notify(events: readonly string[]): void {
    for (const event of events) this.transaction.notify(EVENT_CLASSES[this.type], event, this.entry)
  }
}

export function openKey(transaction: KvTransaction, key: ByteString): KeyEntry {
  return loaded(transaction.open(key))
}

export function openKeys(transaction: KvTransaction, keys: readonly ByteString[]): readonly KeyEntry[] {
  return loaded(transaction.openAll(keys))
}

/** Equal keys share one entry. */
export function openPair(
  transaction: KvTransaction,
  first: ByteString,
  second: ByteString,
): readonly [KeyEntry, KeyEntry] {
  return openKeys(transaction, [first, second]) as readonly [KeyEntry, KeyEntry]
}
