import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimLog } from '../../../sim/world/logger.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { createScheduler } from '../../../sim/world/scheduler.ts'
import { makeField, tableOf } from '../../../test/support/tables/arbitrary-rows.ts'
import {
  definitionOf,
  denseSearch,
  HostedShard,
  rowsOf,
  SHARD,
  vectorOf,
  where,
} from '../../../test/support/tables/hosted-shard.ts'
import { MemorySpillFile, type SpillFileFault } from '../../../test/support/tables/memory-spill-file.ts'
import type { RecordBatch } from '../../state/tables/columns/record-batch.ts'
import { DataType } from '../../state/tables/columns/schema.ts'
import { finish } from '../../state/tables/common/task.ts'
import { textOf } from '../../state/tables/filter/expression.ts'
import { ColumnCache } from '../../state/tables/view/column-cache.ts'
import { type LongValuePlacement, SpillFiles } from './spill-files.ts'
import { ViewHost } from './view-host.ts'
import type { ViewRequest } from './view-messages.ts'

const FIELDS = [
  makeField(100, 'id', DataType.int64, { isPrimaryKey: true }),
  makeField(101, 'body', DataType.varChar, { isNullable: true }),
  makeField(102, 'meta', DataType.json),
  makeField(103, 'text', DataType.varChar, { analyzerParams: '', isMatchEnabled: true }),
]
const FILTERS = [
  'id >= 0',
  'body like "%3"',
  'not (body like "%3") and id > 9',
  'body == "" or id < 4',
  'body is null',
  'body > "w4"',
  'body == text',
  'meta["n"] == 2',
  'meta["n"] + 1 > 3 and id in [1, 2, 3, 4]',
  'not exists meta["n"]',
  'text_match(text, "w2")',
  'phrase_match(text, "w2 w3")',
  'not phrase_match(text, "w2 w3")',
]

const logger = createSimLog(createScheduler()).logger('node')

function onDisk(
  indexes: readonly string[],
  fault: SpillFileFault,
  longValueBytesMin?: number,
  placement?: () => LongValuePlacement,
  cache?: ColumnCache,
) {
  const files: MemorySpillFile[] = []
  const create = (): MemorySpillFile => files[files.push(new MemorySpillFile(fault)) - 1] as MemorySpillFile
  const host = new ViewHost(
    null,
    null,
    new SpillFiles(create, logger, 100, longValueBytesMin, placement, cache),
  )
  return { shard: new HostedShard(definitionOf({ fields: FIELDS }, indexes), host), files }
}

function insertion(ids: readonly number[], text: () => string): RecordBatch {
  const rows = ids.map((id) => ({
    id: BigInt(id),
    body: id % 7 === 6 ? null : text(),
    meta: JSON.stringify({ pad: text(), n: id % 5 }),
    text: text(),
  }))
  return { kind: 'rows', partition: 0, rows: rowsOf(FIELDS, rows) }
}

function query(filter: string, fields: readonly number[] = [101, 102, 103]): ViewRequest & { kind: 'query' } {
  return { kind: 'query', choice: where(filter), fields, limit: 30 }
}

for (const seed of [1, 2, 3, 4, 5, 6])
  test(`a view with failing files answers as one in memory, or reports corruption (seed ${seed})`, () => {
    const random = createSimRandom(seed)
    const indexes = seed % 2 === 0 ? ['body', 'meta["n"]'] : []
    const text = (): string => Array.from({ length: random.below(9) }, () => `w${random.below(6)}`).join(' ')
    let readFaults = 0
    const fault: SpillFileFault = (operation) => {
      if (operation === 'write') return random.chance(0.05) ? 'error' : null
      return readFaults > 0 && random.chance(0.2) && readFaults-- > 0
        ? random.pick(['error', 'flip'] as const)
        : null
    }
    const memory = new HostedShard(definitionOf({ fields: FIELDS }, []))
    const placement = () => (seed > 4 && random.chance(0.1) ? 'readBack' : 'files')
    let disk = onDisk(indexes, fault, 12, placement)
    const batches: RecordBatch[] = []
    let reloads = 0
    for (let step = 0; step < 80; step++) {
      const batch = insertion(
        Array.from({ length: random.between(1, 40) }, () => random.below(60)),
        text,
      )
      batches.push(batch)
      if (step % 16 === 8) readFaults = 1
      for (const shard of [memory, disk.shard]) shard.apply(batch)
      if (random.chance(0.7)) disk.shard.host.retryWrites()
      finish(disk.shard.host.shrinkFiles())
      const [field, path] = random.pick([
        [100, []],
        [101, []],
        [102, ['n']],
      ] as const)
      const request = {
        ...query(random.pick(FILTERS)),
        orderBy: [{ field, path, isDescending: true, isNullFirst: false }],
      }
      let found = disk.shard.ask(request)
      if (found.kind === 'failed') {
        assert.equal(disk.shard.host.status('corrupt').length, 1)
        disk.shard.host.close(SHARD)
        assert(
          disk.files.every(({ isRemoved }) => isRemoved),
          'a closed view left a file',
        )
        disk = onDisk(indexes, fault, 12, placement)
        for (const earlier of batches) disk.shard.apply(earlier)
        found = disk.shard.ask(request)
        reloads += 1
      }
      const expected = memory.ask(request)
      assert(found.kind === 'rows' && expected.kind === 'rows')
      assert.deepEqual(tableOf(found.rows), tableOf(expected.rows), textOf(request.choice.expression))
    }
    // A read-back can take the injected faults before any query does.
    assert(reloads > 0 || (seed > 4 && disk.shard.host.status('corrupt').length > 0))
  })

test('filters give the same rows while the column cache fills, grows and is evicted (seed 7)', () => {
  const random = createSimRandom(7)
  const text = (): string => Array.from({ length: random.below(9) }, () => `w${random.below(6)}`).join(' ')
  const cache = new ColumnCache(() => (random.chance(0.1) ? 0 : 2 ** 30))
  const memory = new HostedShard(definitionOf({ fields: FIELDS }, []))
  const { shard } = onDisk([], () => null, 12, undefined, cache)
  for (let step = 0; step < 150; step++) {
    const batch = insertion(
      Array.from({ length: random.between(1, 40) }, () => random.below(60)),
      text,
    )
    for (const one of [memory, shard]) one.apply(batch)
    cache.shrink()
    const request = query(random.pick(FILTERS))
    const [found, expected] = [shard.ask(request), memory.ask(request)]
    assert(found.kind === 'rows' && expected.kind === 'rows')
    assert.deepEqual(tableOf(found.rows), tableOf(expected.rows), textOf(request.choice.expression))
  }
  shard.host.close(SHARD)
  assert.equal(cache.bytes, 0)
})

test('while memory is free, only the first scan of a column reads its file', () => {
  let [bytesMax, reads] = [2 ** 30, 0]
  const cache = new ColumnCache(() => bytesMax)
  const countReads: SpillFileFault = (operation) => {
    if (operation === 'read') reads += 1
    return null
  }
  const { shard } = onDisk([], countReads, undefined, undefined, cache)
  shard.apply(insertion([...Array(3_000).keys()], () => 'w'.padEnd(1_000)))
  const readsFile = (filter: string): boolean => {
    reads = 0
    assert.equal(shard.ask(query(filter, [])).kind, 'rows')
    return reads > 0
  }
  assert(readsFile('body == "a" and id % 100 == 1'))
  assert.equal(cache.bytes, 0, 'a selective filter caches nothing')
  assert.deepEqual(['body == "a"', 'body == "b"', 'meta["n"] == 8', 'meta["n"] == 9'].map(readsFile), [
    true,
    false,
    true,
    false,
  ])
  cache.evictUnused()
  assert(!readsFile('body == "c"'))
  cache.evictUnused()
  assert.deepEqual(['body == "d"', 'meta["n"] == 7'].map(readsFile), [false, true])
  bytesMax = 0
  cache.shrink()
  assert(readsFile('body == "e"'))
  assert.equal(cache.bytes, 0)
})

test('long values leave memory when the disk has space, and no read or index brings them back', () => {
  let [isFull, reads] = [true, 0]
  const { shard } = onDisk(['body', 'meta["n"]'], (operation) => {
    if (operation === 'read') reads += 1
    return operation === 'write' && isFull ? 'error' : null
  })
  shard.apply(insertion([...Array(50).keys()], () => 'w2 w3'.padEnd(10_000)))
  assert(shard.host.memory.heldBytes > 1_400_000)
  isFull = false
  shard.host.retryWrites()
  assert(shard.host.memory.heldBytes < 100_000)
  for (const filter of FILTERS) assert.equal(shard.ask(query(filter)).kind, 'rows')
  assert((shard.host.status()[0]?.memoryBytes as number) < 100_000)

  reads = 0
  for (const filter of ['text is not null', 'text_match(text, "w3")', 'text like "%3%" and id % 50 == 1'])
    shard.ask(query(filter, []))
  assert.equal(reads, 1)
})

test('the files of long values yield their space to a full disk, and return when it has space', () => {
  let placement: LongValuePlacement = 'files'
  const { shard, files } = onDisk(
    [],
    () => null,
    undefined,
    () => placement,
  )
  const fileBytes = (): number => files.reduce((sum, { bytes }) => sum + bytes.length, 0)
  let count = 0
  shard.apply(insertion([...Array(30).keys()], () => String(count++).padEnd(count % 4 === 0 ? 0 : 100_000)))
  const [bytes, expected] = [fileBytes(), shard.ask(query('id >= 0'))]
  placement = 'readBack'
  const steps = shard.host.shrinkFiles()
  steps.next()
  assert(fileBytes() > bytes / 2 && fileBytes() < bytes)
  assert.deepEqual(shard.ask(query('id >= 0')), expected)
  finish(steps)
  placement = 'memory'
  shard.host.retryWrites()
  assert.equal(fileBytes(), 0)
  assert(shard.host.memory.heldBytes > bytes)
  placement = 'files'
  shard.host.retryWrites()
  assert.equal(fileBytes(), bytes)
  assert.deepEqual(shard.ask(query('id >= 0')), expected)
})

test('a filter yields between the long values of the rows that an index lists', () => {
  const { shard } = onDisk([], () => null)
  shard.apply(insertion([0, 1, 2, 3], () => 'x'.repeat(2 ** 20)))
  const request = query('id in [0, 1, 2, 3] and body like "%3"')
  assert(
    [...shard.host.read({ shard: SHARD, request, sinceSeconds: 0, checkCancelled: () => {} })].length >= 3,
  )
})

test('the first optional vector of a large table allocates nothing for the other rows', () => {
  const vector = makeField(104, 'vector', DataType.floatVector, { dimension: 4_096, isNullable: true })
  const fields = [...FIELDS.slice(0, 1), vector]
  const shard = new HostedShard(definitionOf({ fields }, []))
  const keys = Array.from({ length: 5_000 }, (_, id) => ({ id: BigInt(id) }))
  const embedded = { id: 1n, vector: vectorOf(1).repeat(vector.dimension) }
  shard.apply({ kind: 'rows', partition: 0, rows: rowsOf(fields.slice(0, 1), keys) })
  shard.apply({ kind: 'rows', partition: 0, rows: rowsOf(fields, [embedded]) })
  assert(shard.host.memory.heldBytes < 4_000_000)
  const hits = shard.ask({
    ...denseSearch(vector, 0, where('')),
    queries: new Uint8Array(4 * vector.dimension),
  })
  const read = shard.ask(query('id < 2', [vector.id]))
  assert(hits.kind === 'hits' && read.kind === 'rows')
  assert.deepEqual(hits.counts, [1])
  assert.deepEqual(tableOf(read.rows), tableOf(rowsOf(fields, [{ id: 0n }, embedded])))
  assert.deepEqual(shard.ask({ kind: 'count', choice: where('vector is null') }), {
    kind: 'count',
    count: 4_999,
  })
})

for (const isCorrupt of [false, true])
  test(`a compaction without memory for a copy of the vectors ${isCorrupt ? 'stops at a corrupt file' : 'keeps the long values'}`, () => {
    const vector = makeField(104, 'vector', DataType.floatVector, { dimension: 32_768 })
    const fields = [...FIELDS.slice(0, 2), vector]
    const create = (): MemorySpillFile => new MemorySpillFile(() => (isCorrupt ? 'flip' : null))
    const host = new ViewHost(null, null, new SpillFiles(create, logger), (bytes) => bytes < 1_000_000)
    const shard = new HostedShard(definitionOf({ fields }, []), host)
    const rows = Array.from({ length: 100 }, (_, id) => ({
      id: BigInt(id),
      body: `${id}`.padEnd(id * 8),
      vector: vectorOf(id).repeat(32_768),
    }))
    for (const part of [rows, rows.slice(0, 20)])
      shard.apply({ kind: 'rows', partition: 0, rows: rowsOf(fields, part) })
    host.reclaimMemory(0)
    assert.equal(host.status()[0]?.segments[0]?.rowCount, isCorrupt ? 120 : 100)
    const ids = isCorrupt ? [1, 21] : [1, 21, 70, 99]
    const reply = shard.ask(query(`id in [${ids.join()}]`, [101, 104]))
    assert(reply.kind === 'rows')
    assert.deepEqual(
      tableOf(reply.rows),
      tableOf(
        rowsOf(
          fields,
          rows.filter((_, id) => ids.includes(id)),
        ),
      ),
    )
  })
