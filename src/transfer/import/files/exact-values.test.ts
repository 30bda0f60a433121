/** Schema inference preserves every value or reports the change, and accepts the files that common tools write. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { crc32, zstdCompressSync } from 'node:zlib'
import {
  Decimal,
  DurationSecond,
  makeData,
  makeVector,
  Table,
  TimeMillisecond,
  TimestampMillisecond,
  tableToIPC,
  Utf8,
  vectorFromArray,
} from 'apache-arrow'
import { parquetHeader } from 'hyparquet/src/column.js'
import { parquetWriteBuffer } from 'hyparquet-writer'
import { type Imported, importContent as read } from '../../../../test/support/import/read-file.ts'

const lines = (...rows: object[]): string => rows.map((row) => JSON.stringify(row)).join('\n')
const csv = (...cells: string[]): string => `x,vector\n${cells.map((cell) => `${cell},"[1,2]"\n`).join('')}`
const valuesOf = ({ rows }: Imported, name = 'x'): unknown[] => rows.map((row) => row[name])
const list = (name: string, item: object): object[] => [
  { name, repetition_type: 'OPTIONAL', converted_type: 'LIST', num_children: 1 },
  { name: 'list', repetition_type: 'REPEATED', num_children: 1 },
  { name: 'element', repetition_type: 'OPTIONAL', ...item },
]

/** Builds a Parquet file with the columns `x` and `vector`. */
function parquet(elements: object | object[], data: unknown[], more: object = {}): Uint8Array {
  const x = Array.isArray(elements)
    ? (elements as object[])
    : [{ name: 'x', repetition_type: 'OPTIONAL', ...elements }]
  const columnData = [
    { name: 'x', data },
    { name: 'vector', data: data.map(() => [1, 2]) },
  ]
  const schema = [{ name: 'root', num_children: 2 }, ...x, ...list('vector', { type: 'FLOAT' })]
  return new Uint8Array(parquetWriteBuffer({ columnData, schema: schema as never, ...more }))
}

test('a second list column next to the vector is inferred as an array, whatever its name or length', async () => {
  const rows = [
    {
      id: 1,
      member_ids: [16_777_217, 3],
      members: [1, 2],
      bbox: [13.404954123, 52.5, 13.5, 52.6],
      emb_ids: [16_777_217, 1],
      vector: [1, 2],
    },
    { id: 2, member_ids: [4, 5], members: [1, 2, 3], bbox: [1.5, 2, 3, 4], emb_ids: [2, 3], vector: [3, 4] },
  ]
  const imported = await read('lists.jsonl', lines(...rows))
  assert.deepEqual(imported.rows, rows)
  assert.deepEqual(imported.schema.slice(1, 6), [
    'member_ids: Array<Int64>',
    'members: Array<Int64>',
    'bbox: Array<Double>',
    'emb_ids: Array<Int64>',
    'vector: FloatVector(2)',
  ])
})

test('cells that numeric conversion would change remain text, and the notice quotes an example', async () => {
  const columns = [
    ['1.10', '1.1', '2.0'],
    ['+4912345', '331'],
    ['12E3', '7'],
    ['0.12345678901234567891', '1'],
    ['9007199254740993', '0.5'],
    ['18446744073709551616', '1'],
  ]
  for (const cells of columns) {
    const imported = await read('text.csv', csv(...cells))
    assert.deepEqual(valuesOf(imported), cells)
    assert.match(imported.warnings.join(), /field 'x': text, because a numeric type would change .* line 2/)
  }
  assert.deepEqual(valuesOf(await read('r.csv', csv('1e+05', '250'))), [100_000, 250])
  assert.deepEqual(
    valuesOf(await read('g.csv', csv('0.10000000000000001', '1.000000000000000056e-01'))),
    [0.1, 0.1],
  )
})

test('each kind of change to the imported values is reported once', async () => {
  const warningsOf = async (...given: Parameters<typeof read>): Promise<string[]> =>
    (await read(...given)).warnings
  assert.deepEqual(await warningsOf('a.csv', csv('19.90', '5.00', 'N/A')), [
    "field 'x': trailing zeros, as in 1.50, are not stored",
    `field 'x': "N/A" is stored as null`,
  ])
  const nan = await read('a.jsonl', '{"x":NaN,"v":[0.1,2]}\n{"x":2.5,"v":[1,2]}')
  assert.deepEqual(valuesOf(nan), [null, 2.5])
  assert.deepEqual(nan.warnings, [
    "field 'v': numbers are rounded to fit FloatVector",
    "field 'x': NaN is stored as null",
  ])
  const type = new Map([['x', 'Float']])
  assert.deepEqual(await warningsOf('f.csv', csv('0.1'), { type }), [])
  assert.deepEqual(await warningsOf('f.csv', csv('16777217'), { type }), [
    "field 'x': numbers are rounded to fit Float",
  ])
  const nanoseconds = {
    type: 'INT64',
    logical_type: { type: 'TIMESTAMP', unit: 'NANOS', isAdjustedToUTC: true },
  }
  assert.deepEqual(await warningsOf('t.parquet', parquet(nanoseconds, [1_001n])), [
    "field 'x': timestamps are truncated to microseconds",
  ])
  assert.match(
    (await warningsOf('d.jsonl', '{"x":1,"x":2,"v":[1,2]}')).join(),
    /column 'x': a row has it twice/,
  )
  await assert.rejects(read('s.jsonl', '{"x":"\\ud800","v":[1,2]}'), /field 'x': .* unpaired surrogate/)
})

test('decimals keep their digits in Parquet and Arrow', async () => {
  const decimal = (scale: number): object => ({
    type: 'FIXED_LEN_BYTE_ARRAY',
    type_length: 16,
    converted_type: 'DECIMAL',
    precision: 38,
    scale,
  })
  const cases: [number, bigint[], unknown[]][] = [
    [0, [9_007_199_254_740_993n, -1n], [9_007_199_254_740_993n, -1]],
    [0, [10n ** 30n + 1n, 7n], ['1000000000000000000000000000001', '7']],
    [2, [1_999n, -115n], [19.99, -1.15]],
    [10, [-1_234_567_890_123_456_789_012n], ['-123456789012.3456789012']],
  ]
  for (const [scale, unscaled, expected] of cases) {
    assert.deepEqual(valuesOf(await read('d.parquet', parquet(decimal(scale), unscaled))), expected)
    const data = new Uint32Array(BigInt64Array.from(unscaled.flatMap((one) => [one, one >> 64n])).buffer)
    const x = makeVector(makeData({ type: new Decimal(scale, 38, 128), length: unscaled.length, data }))
    const text = vectorFromArray(
      unscaled.map(() => '\ufeffword'),
      new Utf8(),
    )
    const imported = await read('d.arrow', tableToIPC(new Table({ x, text }), 'file'))
    assert.deepEqual([valuesOf(imported), valuesOf(imported, 'text')[0]], [expected, '\ufeffword'])
  }
})

test('a time of day becomes text, and the unit of any other time is reported', async () => {
  const time = { type: 'INT64', logical_type: { type: 'TIME', unit: 'MICROS', isAdjustedToUTC: false } }
  const file = parquet(time, [0n, 86_399_000_250n, null])
  assert.deepEqual(valuesOf(await read('t.parquet', file)), ['00:00:00', '23:59:59.00025', null])
  const integers = await read('t.parquet', file, { type: new Map([['x', 'Int64']]) })
  assert.deepEqual(valuesOf(integers), [0, 86_399_000_250, null])
  assert.match(integers.warnings.join(), /column 'x' are stored as numbers of microseconds/)
  const x = vectorFromArray([3_661_500], new TimeMillisecond())
  const arrow = await read(
    't.arrow',
    tableToIPC(new Table({ x, y: vectorFromArray([90n], new DurationSecond()) })),
  )
  assert.deepEqual(arrow.rows, [{ x: '01:01:01.5', y: 90 }])
  assert.match(arrow.warnings.join(), /durations in column 'y' are stored as numbers of seconds/)
})

test('coordinates beside text keep their digits, and the text is indexed', async () => {
  const row = { id: 1, text: 'the old harbour', x: [59.9138688, 10.7522454] }
  const { rows, types } = await read('c.jsonl', lines(row))
  assert.deepEqual([rows, types], [[row], 'id:Int64 text:VarChar x:Array text_bm25:SparseFloatVector'])
})

test('type inference also considers values late in a Parquet file', async () => {
  const late = <Item>(usual: Item, last: Item): Item[] => [
    ...Array.from({ length: 4_500 }, () => usual),
    last,
  ]
  const unsigned = await read(
    'u.parquet',
    parquet({ type: 'INT64', converted_type: 'UINT_64' }, late(1n, 2n ** 64n - 1n)),
  )
  assert.equal(valuesOf(unsigned).at(-1), '18446744073709551615')
  const ragged = await read('l.parquet', parquet(list('x', { type: 'FLOAT' }), late([1, 2, 3, 4], [5])))
  assert.deepEqual(valuesOf(ragged).at(-1), [5])
})

test('Parquet byte strings are text if they are UTF-8; an unusable column is reported and can be ignored', async () => {
  const struct = [
    { name: 'x', repetition_type: 'OPTIONAL', num_children: 1 },
    { name: 's', repetition_type: 'OPTIONAL', type: 'BYTE_ARRAY' },
  ]
  assert.deepEqual(valuesOf(await read('s.parquet', parquet(struct, [{ s: Buffer.from('é') }]))), [
    { s: 'é' },
  ])
  const unusable = [
    [
      parquet({ type: 'BYTE_ARRAY', converted_type: 'UTF8' }, ['a', Buffer.from([0x89, 0xff])]),
      /field 'x': the value is binary data/,
    ],
    [
      parquet({ type: 'FIXED_LEN_BYTE_ARRAY', type_length: 12, converted_type: 'INTERVAL' }, [
        Buffer.alloc(12),
        Buffer.alloc(12),
      ]),
      /column 'x' has the type INTERVAL/,
    ],
  ] as const
  for (const [file, message] of unusable) {
    await assert.rejects(read('b.parquet', file), message)
    assert.deepEqual((await read('b.parquet', file, { ignore: ['x'] })).rows, [
      { vector: [1, 2] },
      { vector: [1, 2] },
    ])
  }
})

test('the checksum of a Parquet page is verified', async () => {
  const columnData = [
    { name: 'text', data: ['word'], type: 'STRING' as const, encoding: 'PLAIN' as const, offsetIndex: false },
  ]
  const file = Buffer.from(parquetWriteBuffer({ columnData, codec: 'UNCOMPRESSED', statistics: false }))
  const reader = { view: new DataView(file.buffer), offset: 4 }
  const { compressed_page_size: size } = parquetHeader(reader)
  const withChecksum = (checksum: number): Buffer => {
    const zigzag = ((checksum << 1) ^ (checksum >> 31)) >>> 0
    const varint = [0, 7, 14, 21, 28].map((shift) => ((zigzag >>> shift) & 0x7f) | (shift < 28 ? 0x80 : 0))
    // Thrift's long form of field 4 goes before the header's stop byte. The chunk grows, so its size in the footer does too.
    const [end, field] = [reader.offset - 1, Buffer.from([0x05, 0x08, ...varint])]
    const footer = Buffer.from(file.subarray(reader.offset + size))
    const old = 2 * (reader.offset - 4 + size)
    for (let at = 0; at < footer.length - 8; at++)
      if (footer[at] === old && footer[at - 1] === 0x16) footer[at] = old + 2 * field.length
    return Buffer.concat([file.subarray(0, end), field, file.subarray(end, reader.offset + size), footer])
  }
  const checksum = crc32(file.subarray(reader.offset, reader.offset + size))
  assert.deepEqual((await read('c.parquet', withChecksum(checksum))).rows, [{ text: 'word' }])
  await assert.rejects(
    read('c.parquet', withChecksum(checksum ^ 1)),
    /column 'text': the page .* does not match its checksum/,
  )
})

test('a named pandas index is read, and an unnamed one is skipped with a notice', async () => {
  const value = JSON.stringify({
    index_columns: [{ kind: 'range', name: 'id', start: 100, stop: 104, step: 2 }],
  })
  const ranged = await read(
    'i.parquet',
    parquet({ type: 'INT32' }, [7, 8], { kvMetadata: [{ key: 'pandas', value }] }),
  )
  assert.deepEqual([ranged.schema[0], valuesOf(ranged, 'id')], ['id: Int64, primary key', [100, 102]])
  const unnamed = ',id,vector\n0,7,[1 2]\n'
  const skipped = await read('i.csv', unnamed)
  assert.deepEqual(skipped.rows, [{ id: 7, vector: [1, 2] }])
  assert.match(skipped.warnings.join(), /column 'column_1': skipped, because it is the row index/)
  assert.deepEqual(valuesOf(await read('i.csv', unnamed, { rename: new Map([['column_1', 'x']]) })), [0])
  assert.deepEqual(valuesOf(await read('i.csv', ',text\na,one\nb,two\n'), 'column_1'), ['a', 'b'])
})

test('columns whose names differ only in case or punctuation remain separate fields', async () => {
  const { rows } = await read('k.jsonl', lines({ userId: 7, v: [1, 2] }, { user_id: 8, v: [1, 2] }))
  assert.deepEqual(rows, [
    { userId: 7, v: [1, 2], user_id: null },
    { userId: null, v: [1, 2], user_id: 8 },
  ])
})

test('every layout of JSON gives the same rows', async () => {
  const rows = [
    { id: 1, text: 'a "}" b', vector: [1, 2] },
    { id: 2, text: null, vector: [3, 4] },
  ]
  const columns = ['id', 'text', 'vector'] as const
  const layouts = {
    array: rows,
    wrapped: { rows },
    columns: Object.fromEntries(columns.map((name) => [name, { 0: rows[0]?.[name], 1: rows[1]?.[name] }])),
    index: { 0: rows[0], 1: rows[1] },
    split: { columns, index: [0, 1], data: rows.map((row) => Object.values(row)) },
    table: { schema: { fields: [] }, data: rows },
  }
  for (const [name, layout] of Object.entries(layouts))
    for (const indent of [0, 2])
      assert.deepEqual((await read('l.json', JSON.stringify(layout, null, indent))).rows, rows, name)
  assert.deepEqual(
    (await read('p.json', rows.map((row) => JSON.stringify(row, null, 2)).join('\n'))).rows,
    rows,
  )
  assert.deepEqual((await read('z.jsonl.zst', zstdCompressSync(lines(...rows)))).rows, rows)
  await assert.rejects(read('cut.json', JSON.stringify(rows).slice(0, -1)), /the JSON document is incomplete/)
  const many = Array.from({ length: 3_000 }, (_, id) => ({ id, text: 'é\\"{'.repeat(20), vector: [id, 2] }))
  assert.deepEqual((await read('many.json', JSON.stringify({ rows: many }, null, 1))).rows, many)
})

test('NumPy arrays are read from .npy files and from cells, unless NumPy truncated them', async () => {
  for (const [order, items] of [
    ['False', [1, 2, 3, 4]],
    ['True', [1, 3, 2, 4]],
  ] as const) {
    const header = `{'descr': '<f4', 'fortran_order': ${order}, 'shape': (2, 2), }`.padEnd(118)
    const file = Buffer.concat([
      Buffer.from(`\x93NUMPY\x01\x00\x76\x00${header}`, 'latin1'),
      Buffer.from(Float32Array.from(items).buffer),
    ])
    assert.deepEqual((await read('v.npy', file)).rows, [
      { row: 0, vector: [1, 2] },
      { row: 1, vector: [3, 4] },
    ])
  }
  assert.deepEqual(valuesOf(await read('n.csv', 'id,x\n1,"[np.float32(0.5), np.float32(-2.0)]"\n')), [
    [0.5, -2],
  ])
  await assert.rejects(
    read('t.csv', 'title,x\nword,[0.4 1e-05 ... 0.3 1.0 ]\n'),
    /line 2, field 'x': NumPy replaced the middle/,
  )
})

test('a file with text but no vectors gets a BM25 field, and a missing vector is imported as null', async () => {
  const text = await read('t.csv', 'id,tag,text\n1,a,hello world\n')
  assert.equal(text.schema[3], 'text_bm25: SparseFloatVector, BM25 of text')
  await assert.rejects(read('t.csv', 'name,text\na,b\nc,d,e\nf,g\n'), /line 3: the row has 3 cells/)
  assert.deepEqual(valuesOf(await read('n.jsonl', lines({ id: 1, x: [1, 2] }, { id: 2, x: null }))), [
    [1, 2],
    null,
  ])
})

test('a time without an offset needs --time-zone, and a day is midnight UTC in every zone', async () => {
  const options = { type: new Map([['at', 'Timestamptz']]), dateFormat: ['dmy', 'excel'] }
  const at = async (cell: string, timeZone?: string): Promise<unknown> =>
    (await read('a.csv', `id,at\n1,${cell}\n`, { ...options, ...(timeZone && { timeZone }) })).rows[0]?.['at']
  for (const cell of ['2024-01-31 12:00', '31.01.2024 12:00', '45322.5']) {
    await assert.rejects(at(cell), /has no UTC offset; pass --time-zone/)
    assert.equal(await at(cell, 'America/New_York'), '2024-01-31T17:00:00Z')
  }
  for (const cell of ['2024-01-31', '31.01.2024', '45322', '2024-01-31 01:00+01'])
    for (const zone of [undefined, 'America/New_York'])
      assert.equal(await at(cell, zone), '2024-01-31T00:00:00Z')
  await assert.rejects(at('2024-01-31', 'BST'), /not the name of a time zone/)
})

test('a timestamp column without a zone needs --time-zone in Parquet and Arrow', async () => {
  const noonMs = Date.UTC(2024, 0, 31, 12)
  const filesOf = (isAdjustedToUTC: boolean): [string, Uint8Array][] => {
    const type = { type: 'INT64', logical_type: { type: 'TIMESTAMP', unit: 'NANOS', isAdjustedToUTC } }
    const x = vectorFromArray([noonMs], new TimestampMillisecond(isAdjustedToUTC ? 'Asia/Tokyo' : null))
    return [
      ['t.parquet', parquet(type, [BigInt(noonMs) * 1_000_000n + 1n])],
      ['t.arrow', tableToIPC(new Table({ x }))],
    ]
  }
  const timeZone = 'America/New_York'
  for (const file of filesOf(false)) {
    await assert.rejects(read(...file), /has no UTC offset; pass --time-zone/)
    assert.deepEqual(valuesOf(await read(...file, { timeZone })), ['2024-01-31T17:00:00Z'])
  }
  for (const file of filesOf(true))
    for (const options of [{}, { timeZone }])
      assert.match(String(valuesOf(await read(...file, options))), /^2024-01-31T12:00:00(\.0+1)?Z$/)
})
