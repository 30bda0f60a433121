/** The invariants of aggregate records, written against docs/internals/formats/keyspace.md and not against the code. */
import assert from 'node:assert/strict'
import type { ByteString } from '../../src/base/bytes.ts'

const [HASH, LIST, SET, SORTED_SET, QUEUE] = [2, 3, 4, 5, 7]

export function uint(bytes: ByteString, at: number, length: number): number {
  const value = Number.parseInt(Buffer.from(bytes.slice(at, at + length), 'latin1').toString('hex'), 16)
  assert(Number.isSafeInteger(value))
  return value
}

function items(bytes: ByteString): ByteString[] {
  const found: ByteString[] = []
  for (let at = 0; at < bytes.length;) {
    const isLong = bytes.charCodeAt(at) === 0xff
    const length = isLong ? uint(bytes, at + 1, 4) : bytes.charCodeAt(at)
    at += (isLong ? 5 : 1) + length
    assert(at <= bytes.length, 'a truncated item')
    found.push(bytes.slice(at - length, at))
  }
  return found
}

/** Member records by suffix. Each page is removed when it is visited, so that none can be referenced twice. */
type Members = Map<ByteString, ByteString>

function readPage(members: Members, page: ByteString, isOrdered: boolean): ByteString[] {
  const stored = members.get(`p${page}`)
  assert(stored !== undefined && members.delete(`p${page}`), 'a missing page')
  return readTree(members, stored.slice(1), isOrdered)
}

function readTree(members: Members, node: ByteString, isOrdered: boolean = true): ByteString[] {
  const own = items(node.slice(1))
  const elements = node.charCodeAt(0) === 0 ? own : []
  for (const reference of node.charCodeAt(0) === 0 ? [] : own) {
    const child = readPage(members, reference.slice(0, 8), isOrdered)
    assert(child.length > 0 && child.length === uint(reference, 8, 4), 'the count of a subtree')
    const [separator, last] = [reference.slice(12), elements.at(-1)]
    if (isOrdered && last !== undefined)
      assert(last < separator && separator <= (child[0] as ByteString), 'a separator')
    for (const element of child) elements.push(element)
  }
  assert(
    !isOrdered || elements.every((element, at) => at === 0 || (elements[at - 1] as ByteString) < element),
    'order',
  )
  return elements
}

function afterName(element: ByteString): ByteString {
  return element.slice(element.indexOf('\0\0') + 2)
}

function countStream(members: Members, body: ByteString): number {
  const [entries, groups] = items(body.slice(48)) as [ByteString, ByteString]
  for (const group of readTree(members, groups)) {
    const [pending, consumers] = items(afterName(group).slice(24)) as [ByteString, ByteString]
    const owned = readTree(members, consumers).flatMap((consumer) =>
      readTree(members, afterName(consumer).slice(16)),
    )
    const ids = readTree(members, pending).map((entry) => entry.slice(0, 16))
    assert.deepEqual(owned.sort(), ids, 'each pending entry has one consumer')
  }
  return readTree(members, entries).length
}

function item(bytes: ByteString): ByteString {
  const { length } = bytes
  return String.fromCharCode(...(length < 0xff ? [length] : [0xff, 0, 0, length >> 8, length & 0xff])) + bytes
}

/** Derives the index and the payload keys from the jobs and schedules, and compares them with the stored ones. */
function countQueue(members: Members, body: ByteString): number {
  const parts = items(body.slice(24))
  const [payloads = [], jobs = [], index = []] = parts.slice(0, 3).map((root) => readTree(members, root))
  const schedules = index.filter((entry) => entry.startsWith('\x08'))
  const expected = schedules.flatMap((entry, at) => {
    const [name = '', numbers = ''] = items(entry.slice(1))
    assert(payloads[at]?.startsWith('\0'.repeat(8) + item(name)), 'a schedule has no payload')
    return [entry, `\x09${numbers.slice(8)}${item(name)}`]
  })
  assert.equal(payloads.length, schedules.length + jobs.length, 'a payload has no owner')
  const stored = new Set(index)
  for (const [at, job] of jobs.entries()) {
    const [id, section, payload] = [job.slice(0, 8), job.charAt(8), payloads[schedules.length + at] ?? '']
    const [dedupeKey = '', orderKey = '', , , , group = ''] = items(job.slice(49))
    assert(id <= body.slice(8, 16), 'a job ID exceeds the counter')
    assert(payload.startsWith(id) && payload.length === 8 + uint(job, 45, 4), 'a job has a wrong payload')
    assert(section !== (group === '' ? '\x0a' : '\x01'), 'a ready job is in the wrong section')
    const priority = { '\x01': job.slice(41, 45), '\x0a': item(group) + job.slice(41, 45) }[section] ?? ''
    expected.push(section + (section === '\x03' ? item(orderKey) : priority + job.slice(9, 17)) + id)
    if (section === '\x03') assert(stored.has(`\x06${item(orderKey)}`), 'a job is blocked by no other job')
    else if (orderKey !== '' && section !== '\x05' && section !== '\x0b')
      expected.push(`\x06${item(orderKey)}`)
    if (dedupeKey !== '') expected.push(`\x07${item(dedupeKey)}${id}`)
    assert(dedupeKey === '' || uint(job, 17, 8) === 0, 'a started job has a deduplication key')
  }
  checkBatches(jobs)
  const groups = groupEntries(jobs, index, parts[5] ? uint(parts[5], 0, 8) : Infinity)
  const starts = index.filter((entry) => entry.startsWith('\x0e'))
  assert.deepEqual(index, [...expected, ...groups, ...starts].sort(), 'the index of a queue')
  return jobs.length
}

/** The records and turns of the groups. Only the position of a turn cannot be derived from the jobs. */
function groupEntries(
  jobs: readonly ByteString[],
  index: readonly ByteString[],
  limit: number,
): ByteString[] {
  const live = jobs.filter((job) => '\x04\x0a'.includes(job.charAt(8)))
  return [...Map.groupBy(live, (job) => items(job.slice(49))[5] ?? '')].flatMap(([group, members]) => {
    if (group === '') return []
    const key = `\x0c${item(group)}`
    const numbers = index.find((entry) => entry.startsWith(key))?.slice(key.length, key.length + 12) ?? ''
    const leases = members.filter((job) => job.charAt(8) === '\x04').length
    assert.equal(uint(numbers, 0, 4), leases, 'the leases of a group')
    const head = index.find((entry) => entry.startsWith(`\x0a${item(group)}`))?.slice(key.length)
    if (head === undefined || leases >= limit) return [key + numbers]
    const turn = `\x0d${head.slice(0, 4)}${numbers.slice(4)}${head.slice(4)}`
    return [key + numbers + turn, turn]
  })
}

/** A final job waits exactly for the jobs that its counts do not cover. */
function checkBatches(jobs: readonly ByteString[]): void {
  const unfinished = Map.groupBy(
    jobs.filter((job) => job.charAt(8) !== '\x05'),
    (job) => items(job.slice(49))[6],
  )
  for (const final of jobs.filter((job) => job.charAt(8) === '\x0b')) {
    const counts = items(final.slice(49))[7] ?? ''
    const open = uint(counts, 0, 4) - uint(counts, 4, 4) - uint(counts, 8, 4) - uint(counts, 12, 4)
    assert.equal(unfinished.get(final.slice(0, 8))?.length, open, 'the unfinished jobs of a batch')
  }
}

/** `value`: version, count and body. `garbagePages`: the subtrees of this version that await garbage collection. */
export function checkCollection(
  type: number,
  value: ByteString,
  members: Members,
  garbagePages: readonly ByteString[],
): void {
  const [isInline, count, body] = [uint(value, 0, 8) === 0, uint(value, 8, 4), value.slice(12)]
  if (type === HASH || type === SET) {
    assert(count > 0 && (isInline || body === ''))
    assert.equal(isInline ? items(body).length / 2 : members.size, count, 'the count of a hash or set')
    return
  }
  const elements =
    type === LIST || type === SORTED_SET ? readTree(members, body.slice(8), type !== LIST) : null
  assert(elements === null || count > 0, 'an empty collection')
  assert.equal(
    elements?.length ?? (type === QUEUE ? countQueue : countStream)(members, body),
    count,
    'the count of a tree',
  )
  for (const page of garbagePages) readPage(members, page, false)
  const rest = [...members].map(([suffix, score]) =>
    suffix.startsWith('i') ? score.slice(1) + suffix.slice(5) : suffix,
  )
  assert.deepEqual(
    rest.sort(),
    type === SORTED_SET && !isInline ? elements : [],
    'leaked pages, or a wrong score index',
  )
}

/** Checks the field expiry section of a hash's value, and returns the value without it. */
export function checkFieldExpiries(value: ByteString, members: Members, pages: Members): ByteString {
  const end = 32 + uint(value, 28, 4)
  const elements = readTree(pages, value.slice(40, end))
  assert(elements.length > 0 && pages.size === 0, 'an empty field expiry tree, or leaked pages')
  assert.equal(uint(value, 12, 8), uint(elements[0] as ByteString, 0, 8), 'the first field expiry')
  const lastMs = elements.length === uint(value, 8, 4) ? uint(elements.at(-1) as ByteString, 0, 8) : 0
  assert.equal(uint(value, 20, 8), lastMs, 'the last field expiry')
  if (uint(value, 0, 8) === 0) {
    const fields = new Set(items(value.slice(end)).filter((_, at) => at % 2 === 0))
    assert(
      elements.every((element) => fields.delete(element.slice(8))),
      'an expiry without a field',
    )
  } else {
    const expiring = [...members].filter(([, member]) => member.startsWith('\x10'))
    const expected = expiring.map(([suffix, member]) => member.slice(1, 9) + suffix.slice(4))
    assert.deepEqual(elements, expected.sort(), 'the field expiry tree')
  }
  return value.slice(0, 12) + value.slice(end)
}
