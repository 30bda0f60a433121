import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import {
  ALL_FIELDS,
  arbitraryRows,
  makeColumn,
  tableOf,
} from '../../../test/support/tables/arbitrary-rows.ts'
import { ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import type { Column } from '../../state/tables/columns/column.ts'
import { DataType } from '../../state/tables/columns/schema.ts'
import { readReply, readRequest, writeReply, writeRequest } from './view-codec.ts'
import type { RowChoice, ViewReply, ViewRequest } from './view-messages.ts'
import { SCHEMA_CHANGED } from './view-messages.ts'

const choice: RowChoice = {
  expression: 'id in {ids} and flag == {flag}',
  values: new Map<string, never>([
    ['ids', [1n, 2n ** 62n] as never],
    ['flag', true as never],
  ]),
  partitions: [3, 4],
}

const REQUESTS: readonly ViewRequest[] = [
  { kind: 'query', choice, fields: [100, 101], limit: 16_384 },
  { kind: 'count', choice: { ...choice, partitions: null, values: new Map() } },
  {
    kind: 'search',
    choice,
    field: 102,
    metric: 'COSINE',
    queries: Uint8Array.of(0, 0, 0x80, 0x3f, 0, 0, 0, 0x40),
    queryCount: 2,
    limit: 10,
    expansion: 64,
    bounds: { radius: -0.5, rangeFilter: null },
    groupBy: { field: 101, size: 2, isStrict: true },
    fields: [],
  },
  {
    kind: 'search',
    choice,
    field: 102,
    metric: 'L2',
    queries: Uint8Array.of(0, 0, 0x80, 0x3f),
    queryCount: 1,
    limit: 10,
    expansion: null,
    bounds: { radius: null, rangeFilter: 0.25 },
    groupBy: null,
    fields: [],
  },
]

for (const [number, request] of REQUESTS.entries()) {
  test(`request ${number} (${request.kind}) survives a round trip`, () => {
    const writer = new ByteWriter()
    writeRequest(request, writer)
    assert.partialDeepStrictEqual(readRequest(new ByteReader(writer.takeBytes())), request)
  })
}

test('a search without an expansion carries the default of release 0.4, whose nodes need a number', () => {
  const writer = new ByteWriter()
  writeRequest(REQUESTS.at(-1) as ViewRequest, writer)
  assert.match(new ByteReader(writer.takeBytes()).byteString(), /"expansion":64,/)
})

test('a keys request carries its keys as a column', () => {
  for (const [type, values] of [
    [DataType.int64, [1n, -(2n ** 63n)]],
    [DataType.varChar, ['', 'é']],
  ] as const) {
    const keys = makeColumn({ type, elementType: null, dimension: 0 }, values)
    const writer = new ByteWriter()
    writeRequest({ kind: 'keys', keys, fields: [7] }, writer)
    const read = readRequest(new ByteReader(writer.takeBytes()))
    assert(read.kind === 'keys')
    assert.deepEqual(read.fields, [7])
    assert.deepEqual(
      tableOf({ count: 2, columns: new Map([[0, read.keys]]) }),
      tableOf({ count: 2, columns: new Map([[0, keys]]) }),
    )
  }
})

test('replies survive a round trip', () => {
  fc.assert(
    fc.property(arbitraryRows(ALL_FIELDS, 6), (rows) => {
      const scores = Float32Array.from({ length: rows.count }, (_, at) => at / 3)
      const hits = sent({ kind: 'hits', counts: [rows.count, 0], scores, rows })
      assert(hits.kind === 'hits')
      assert.deepEqual([hits.counts, hits.scores], [[rows.count, 0], scores])
      assert.deepEqual(tableOf(hits.rows), tableOf(rows))
      const plain = sent({ kind: 'rows', rows })
      assert(plain.kind === 'rows')
      assert.deepEqual(tableOf(plain.rows), tableOf(rows))
    }),
  )
  for (const reply of [
    { kind: 'count', count: 2 ** 40 },
    { kind: 'refused', message: 'field größe does not exist' },
    { kind: 'failed', message: 'a fault' },
  ] as const)
    assert.deepEqual(sent(reply), reply)
})

test('a reply of an unknown kind is malformed', () => {
  assert.throws(() => readReply(new ByteReader(Uint8Array.of(99))), MalformedBytes)
})

function sent(reply: ViewReply): ViewReply {
  const writer = new ByteWriter()
  writeReply(reply, writer)
  return readReply(new ByteReader(writer.takeBytes()))
}

test('a request with invalid JSON is malformed', () => {
  const texts = ['{', 'null', '{"kind":"count"}', '{"kind":"count","choice":{"values":[1]}}', '{"int64":"x"}']
  for (const text of texts) {
    const writer = new ByteWriter()
    writer.byteString(text)
    assert.throws(() => readRequest(new ByteReader(writer.takeBytes())), MalformedBytes, text)
  }
})

test('a reply with impossible lengths or offsets is malformed', () => {
  const texts = makeColumn({ type: DataType.varChar, elementType: null, dimension: 0 }, ['a', 'b'])
  const base = { length: 2, validity: null }
  const columns: readonly Column[] = [
    { ...base, kind: 'texts', offsets: Int32Array.of(0, 9, 2), values: new Uint8Array(2) },
    { ...base, kind: 'booleans', values: new Uint8Array(1) },
    { ...base, kind: 'vectors', width: 4, values: new Uint8Array(4) },
    { ...base, kind: 'lists', offsets: Int32Array.of(0, 1, 3), items: texts },
    {
      ...base,
      kind: 'lists',
      offsets: new Int32Array(3),
      items: { ...base, kind: 'lists', offsets: new Int32Array(3), items: texts },
    },
  ]
  const replies = columns.map((column) => {
    const writer = new ByteWriter()
    writeReply({ kind: 'rows', rows: { count: 2, columns: new Map([[100, column]]) } }, writer)
    return writer.takeBytes()
  })
  const others = ['03ffffffffff01', '030003000000', '07017b', '07027b7d'].map((hex) =>
    Buffer.from(hex, 'hex'),
  )
  for (const [at, bytes] of [...replies, ...others].entries())
    assert.throws(() => readReply(new ByteReader(bytes)), MalformedBytes, `reply ${at}`)
})

test('a refusal keeps its reason, and has the bytes of release 0.12.0 before it', () => {
  const refusal = { kind: 'refused', ...SCHEMA_CHANGED } as const
  const writer = new ByteWriter()
  writeReply(refusal, writer)
  const bytes = writer.takeBytes()
  assert.deepEqual(readReply(new ByteReader(bytes)), refusal)

  const released = new ByteReader(bytes)
  released.u8()
  assert.equal(released.byteString(), 'the schema of the collection changed during the call')
  assert.deepEqual(readReply(new ByteReader(bytes.subarray(0, -released.remaining))), refusal)
})

test('a request without a choice has none after a round trip', () => {
  const writer = new ByteWriter()
  writeRequest({ kind: 'deleted', first: 1, next: 2 }, writer)
  assert.equal('choice' in readRequest(new ByteReader(writer.takeBytes())), false)
})
