/**
 * Turns records back into the commands that create their keys under other names, to restore keys from a backup into a
 * running cluster. Pure.
 *
 * A key that takes several commands is built under a temporary name and then renamed, so an interrupted replay leaves no part of it
 * under its new name.
 *
 * Records must come in key order, so key records precede member records. The replay holds the key records of all large
 * aggregates, and the pages of one list, stream or queue at a time.
 */

import type { ByteString } from '../../../base/bytes.ts'
import { type HasClockOffset, toWallMs } from '../../../base/clock-offset.ts'
import { formatDouble } from '../../../base/display/format-double.ts'
import type { KeyValue } from '../../../base/machine.ts'
import {
  isTombstoneRecord,
  memberExpireMs,
  memberValue,
  memberVersion,
  NO_EXPIRY,
  NO_MEMBERS,
  parseAggregate,
  recordExpireMs,
  recordOfStored,
  recordType,
  stringValue,
  ValueType,
} from '../record.ts'
import {
  databaseOfKeyRecord,
  fieldOfMemberKey,
  isKeyRecord,
  keyOfKeyRecord,
  memberPrefix,
  partitionOf,
  prefixOfMember,
  scoreIndexBounds,
} from '../record-keys.ts'
import { slotOf } from '../slot.ts'
import type { Scope } from '../slots/scope.ts'
import { scoreOf } from '../types/sorted-set/scores.ts'
import { type Command, expireField, replayAggregate } from './replay-trees.ts'

const NONE: readonly Command[] = []

export class RecordReplay {
  readonly #prefix: ByteString | null
  readonly #scope: Scope | null
  /** The clock offset of the cluster that wrote the records. */
  readonly #offset: HasClockOffset
  /** Key records by member prefix. A list, stream or queue leaves this map when its commands are produced. */
  readonly #collections = new Map<ByteString, KeyValue>()
  /** The number of members not yet replayed, for each hash, set and sorted set whose replay has begun. */
  readonly #remaining = new Map<ByteString, number>()
  readonly #pages = new Map<ByteString, ByteString>()
  /** The member prefix of the records in `#pages`. */
  #paged: ByteString | null = null
  #keys = 0
  readonly #tags = new Map<number, number>()
  #nextTag = 0
  /** The database that is selected after the commands produced so far. */
  #selected = 0

  /**
   * A null `prefix` restores only absent keys, under their own names. `scope`: the scope of the records' group. Records of slots that
   * it does not serve are skipped.
   */
  constructor(prefix: ByteString | null, scope: Scope | null, clockOffsetMs = 0) {
    this.#offset = { clockOffsetMs }
    this.#prefix = prefix
    this.#scope = scope
  }

  /** The number of keys replayed so far. */
  get keys(): number {
    return this.#keys
  }

  /**
   * Returns the commands for one record. Execute them in order, on a connection that starts in database 0. With a prefix,
   * they replace any existing key with the same name. The rename of a key that has expired fails, because its temporary key is gone.
   */
  commandsFor(record: KeyValue): readonly Command[] {
    if (isKeyRecord(record.key)) return this.#replayKey(record)
    const prefix = prefixOfMember(record.key)
    const finished = this.#paged === null || this.#paged === prefix ? NONE : this.#replayTree(this.#paged)
    const owner = this.#collections.get(prefix)
    // Skip a record without a matching key record: it is either garbage or not a member record.
    if (owner === undefined) return finished
    if (!isTree(owner)) return [...finished, ...this.#replayMember(owner, prefix, record)]
    this.#paged = prefix
    this.#pages.set(record.key, record.value)
    return finished
  }

  /** The remaining commands, after the last record. */
  finish(): readonly Command[] {
    const trees = [...this.#collections].filter(([, owner]) => isTree(owner)).map(([prefix]) => prefix)
    const ordered = this.#paged === null ? trees : new Set([this.#paged, ...trees])
    return [...ordered].flatMap((prefix) => this.#replayTree(prefix))
  }

  #replayKey(owner: KeyValue): readonly Command[] {
    const record = recordOfStored(owner.value)
    const slot = partitionOf(owner.key)
    if (isTombstoneRecord(record) || this.#scope?.serves[slot] === 0) return NONE
    this.#keys += 1
    if (recordType(record) === ValueType.string) {
      const expireMs = recordExpireMs(record)
      const set = [
        'SET',
        this.#newNameOf(owner),
        stringValue(record),
        ...(this.#prefix === null ? ['NX'] : []),
      ]
      return this.#select(owner, [
        expireMs === NO_EXPIRY ? set : [...set, 'PXAT', String(toWallMs(expireMs, this.#offset))],
      ])
    }
    if (memberVersion(record) === NO_MEMBERS) return this.#replayWhole(owner, new Map())
    this.#collections.set(memberPrefix(slot, memberVersion(record)), owner)
    return NONE
  }

  #replayMember(owner: KeyValue, prefix: ByteString, { key, value }: KeyValue): readonly Command[] {
    const type = recordType(owner.value)
    const [name, field] = [this.#temporaryNameOf(owner), fieldOfMemberKey(key)]
    let add: Command =
      type === ValueType.hash ? ['HSET', name, field, memberValue(value)] : ['SADD', name, field]
    if (type === ValueType.sortedSet) {
      if (!key.startsWith(scoreIndexBounds(prefix).prefix)) return NONE
      add = ['ZADD', name, formatDouble(scoreOf(memberValue(value))), field.slice(1)]
    }
    const before = this.#remaining.get(prefix)
    const remaining = (before ?? parseAggregate(owner.value).count) - 1
    this.#remaining.set(prefix, remaining)
    // Set the expiry after the last member. An expiry in the past deletes the key, and a later member would recreate it.
    const expire = remaining === 0 ? this.#complete(owner) : NONE
    const clear = before === undefined ? [['DEL', name]] : NONE
    return this.#select(owner, [
      ...clear,
      add,
      ...expireField(name, field, memberExpireMs(value), this.#offset),
      ...expire,
    ])
  }

  #replayTree(prefix: ByteString): readonly Command[] {
    const commands = this.#replayWhole(this.#collections.get(prefix) as KeyValue, this.#pages)
    this.#collections.delete(prefix)
    this.#pages.clear()
    this.#paged = null
    return commands
  }

  #replayWhole(owner: KeyValue, pages: Map<ByteString, ByteString>): readonly Command[] {
    const stored = { name: keyOfKeyRecord(owner.key), database: databaseOfKeyRecord(owner.key) }
    const name = this.#temporaryNameOf(owner)
    const commands = replayAggregate(pages.set(owner.key, owner.value), stored, name, this.#offset)
    return this.#select(owner, [['DEL', name], ...commands, ...this.#complete(owner)])
  }

  #complete(owner: KeyValue): readonly Command[] {
    const [name, newName] = [this.#temporaryNameOf(owner), this.#newNameOf(owner)]
    const expireMs = recordExpireMs(owner.value)
    const expire =
      expireMs === NO_EXPIRY ? NONE : [['PEXPIREAT', name, String(toWallMs(expireMs, this.#offset))]]
    return this.#prefix === null
      ? [...expire, ['RENAMENX', name, newName], ['DEL', name]]
      : [...expire, ['DEL', newName], ['RENAME', name, newName]]
  }

  #select(owner: KeyValue, commands: readonly Command[]): readonly Command[] {
    const database = databaseOfKeyRecord(owner.key)
    if (database === this.#selected) return commands
    this.#selected = database
    return [['SELECT', String(database)], ...commands]
  }

  #newNameOf(owner: KeyValue): ByteString {
    return (this.#prefix ?? '') + keyOfKeyRecord(owner.key)
  }

  /** It starts with the prefix, because the user may have no other keys, unless a brace in the prefix would then change its slot. */
  #temporaryNameOf(owner: KeyValue): ByteString {
    const slot = slotOf(this.#newNameOf(owner))
    const marked = `holdfast-restore:{${this.#tagOf(slot)}}${keyOfKeyRecord(owner.key)}`
    const prefixed = (this.#prefix ?? '') + marked
    return slotOf(prefixed) === slot ? prefixed : marked
  }

  /** A hash tag in the slot, because a key can be renamed only within its group. */
  #tagOf(slot: number): number {
    for (; !this.#tags.has(slot); this.#nextTag++) {
      const found = slotOf(String(this.#nextTag))
      if (!this.#tags.has(found)) this.#tags.set(found, this.#nextTag)
    }
    return this.#tags.get(slot) as number
  }
}

function isTree({ value }: KeyValue): boolean {
  const type = recordType(value)
  return type === ValueType.list || type === ValueType.stream || type === ValueType.queue
}
