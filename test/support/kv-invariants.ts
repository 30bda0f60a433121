/**
 * The invariants between the records of the key state machine, which hold after every command. Written against
 * docs/internals/formats/keyspace.md, not against the code, so offsets are spelled out again.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../src/base/bytes.ts'
import type { KeyValue } from '../../src/base/machine.ts'
import { hashKey, slotOf } from '../../src/state/keys/slot.ts'
import { checkCollection, checkFieldExpiries, uint } from './collection-invariants.ts'

function databaseOf(key: ByteString): number {
  return 'dABCDEFGHIJKLMNO'.indexOf(key.charAt(0))
}

function expiryIndexOf(key: ByteString, time: ByteString): ByteString {
  const database = databaseOf(key)
  const place =
    database === 0
      ? key.slice(1, 3)
      : String.fromCharCode(key.charCodeAt(1) | 0x80, key.charCodeAt(2), database)
  return `x${time}${place}${key.slice(7)}`
}

export function checkKeyRecords(records: readonly KeyValue[]): void {
  const expiries = new Set<ByteString>()
  const members = new Map<ByteString, Map<ByteString, ByteString>>()
  const garbage = new Set<ByteString>()
  /** For each counter record, its value minus the total derived from the key records. */
  const imbalances = new Map<string, number>()
  const count = (name: string, change: number): unknown =>
    imbalances.set(name, (imbalances.get(name) ?? 0) + change)
  let versionCounter = 0
  for (const { key, value } of records) {
    if (key.startsWith('\0c')) count(`key count of database ${key.charCodeAt(2) || 0}`, uint(value, 0, 8))
    else if (key.startsWith('\0e')) {
      count(`expiry count of database ${key.charCodeAt(2)}`, uint(value, 0, 8))
      count(`expiry sum of database ${key.charCodeAt(2)}`, uint(value, 8, 8) * 2 ** 24 + uint(value, 16, 8))
    } else if (key === '\0v') versionCounter = uint(value, 0, 8)
    else if (key.startsWith('x')) expiries.add(key)
    else if (key.startsWith('g')) garbage.add(key.slice(1))
    else if (/^m..\0{8}j$/s.test(key)) assert.equal(value.length, 9, 'a job counter has the wrong length')
    else if (key.startsWith('m'))
      members.set(key.slice(1, 11), (members.get(key.slice(1, 11)) ?? new Map()).set(key.slice(11), value))
    else if (databaseOf(key) !== -1)
      count(`key count of database ${databaseOf(key)}`, (uint(value, 0, 1) & 0x0f) === 0 ? 0 : -1)
    else assert(/^\0[srt]/.test(key), 'a record has an unknown kind')
  }
  for (const { key, value } of records) {
    const database = databaseOf(key)
    if (database === -1) continue
    const name = key.slice(7)
    assert.equal(uint(key, 1, 2), slotOf(name), 'a record has the wrong slot')
    assert.equal(uint(key, 3, 4), hashKey(name), 'a record has the wrong key hash')
    const first = uint(value, 0, 1)
    assert.equal(first & ((first & 0x0f) === 2 ? 0xc0 : 0xe0), 0x40, 'a record has an invalid encoding')
    const flags = uint(value, value.length - 8, 1)
    const isWatchMarker = (first & 0x0f) === 0
    assert(isWatchMarker ? flags === 1 && value.length === 17 : flags <= 3, 'a trailer has invalid flags')
    const revision = uint(value, value.length - 7, 7)
    assert(revision > 0 && revision <= versionCounter, 'a revision is zero or exceeds the version counter')
    const hasExpiry = (first & 0x10) !== 0
    if ((flags & 2) !== 0) {
      assert(hasExpiry, 'a key is counted as expiring but has no expiry')
      count(`expiry count of database ${database}`, -1)
      count(`expiry sum of database ${database}`, -Math.min(uint(value, 1, 8), 2 ** 44))
    }
    const hasFieldExpiry = (first & 0x20) !== 0
    const collection = value.slice(hasExpiry ? 9 : 1, -8)
    const times = [hasExpiry ? value.slice(1, 9) : '', hasFieldExpiry ? collection.slice(12, 20) : '']
    const [due] = times.filter((time) => time !== '').sort()
    if (due !== undefined) assert(expiries.delete(expiryIndexOf(key, due)), 'an expiry is not in the index')
    if ((first & 0x0f) < 2) continue
    const owner = key.slice(1, 3) + collection.slice(0, 8)
    assert(
      uint(collection, 0, 8) <= versionCounter && !garbage.has(owner),
      'an aggregate version exceeds the version counter or is marked as garbage',
    )
    const own = members.get(owner) ?? new Map()
    const plain = hasFieldExpiry
      ? checkFieldExpiries(collection, own, takeExpiryPages(members, owner))
      : collection
    checkCollection(first & 0x0f, plain, own, garbagePages(garbage, owner))
    members.delete(owner)
  }
  for (const [name, imbalance] of imbalances) assert.equal(imbalance, 0, `the ${name} is wrong`)
  assert.equal(expiries.size, 0, 'the expiry index has entries without a key')
  // An emptied aggregate can leave garbage pages behind.
  for (const owner of members.keys())
    assert(garbage.has(owner) || garbagePages(garbage, owner).length > 0, 'member records belong to no key')
}

/** The pages of a field expiry tree have the hash's version plus 2^52. */
function takeExpiryPages(
  members: Map<ByteString, Map<ByteString, ByteString>>,
  owner: ByteString,
): Map<ByteString, ByteString> {
  const treeOwner = `${owner.slice(0, 3)}\x10${owner.slice(4)}`
  const pages = members.get(treeOwner) ?? new Map()
  members.delete(treeOwner)
  return pages
}

function garbagePages(garbage: ReadonlySet<ByteString>, owner: ByteString): ByteString[] {
  return [...garbage]
    .filter((key) => key.length > owner.length && key.startsWith(owner))
    .map((key) => key.slice(owner.length))
}
