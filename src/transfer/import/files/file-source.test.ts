/** Tests the conversion of files to batches, without a node, for each format and its variants. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { parquetWriteBuffer } from 'hyparquet-writer'
import { importContent as read } from '../../../../test/support/import/read-file.ts'

const CLEAN = 'id,title,price,vector\n1,"Café, ""x""",1.5,"[1,2]"\n9007199254740993,"two\nlines",,"[0.5,4]"\n'
const ROWS = [
  { id: 1, title: 'Café, "x"', price: 1.5, vector: [1, 2] },
  { id: 9_007_199_254_740_993n, title: 'two\nlines', price: null, vector: [0.5, 4] },
]
const TYPES = 'id:Int64 title:VarChar price:Double vector:FloatVector'

test('a CSV file gives the same rows however it was saved', async () => {
  const variants = {
    clean: CLEAN,
    bom: `\ufeff${CLEAN}`,
    crlf: CLEAN.replace(/(vector|\]")\n/g, '$1\r\n'),
    utf16: Buffer.from(`\ufeff${CLEAN}`, 'utf16le'),
    utf16BigEndian: Buffer.from(`\ufeff${CLEAN}`, 'utf16le').swap16(),
    gzip: gzipSync(CLEAN),
    title: `Price list,,,\nAs of today\n\n${CLEAN}\n,,,\n`,
    repeatedHeader: `${CLEAN}id,title,price,vector\n`,
    semicolons:
      'sep=;\nid;title;price;vector\n1;"Café, ""x""";1,5;[1,2]\n9007199254740993;"two\nlines";NULL;[0.5 4.]',
  }
  const notices: Record<string, string[]> = {
    title: [1, 2].map((line) => `skipped line ${line}, which is above the header`),
    repeatedHeader: ['skipped lines that repeat the header'],
  }
  for (const [name, content] of Object.entries(variants)) {
    const { types, rows, warnings } = await read(`${name}.csv`, content)
    assert.deepEqual(
      [types, rows, warnings.map((one) => one.split(': ')[1])],
      [TYPES, ROWS, notices[name] ?? []],
      name,
    )
  }
})

test('CSV cells written by pandas are parsed as arrays, JSON and sparse vectors', async () => {
  const row = String.raw`1,"['a', ""it's"", 'x\ty']",['b' 'c'],"{'ok': True, 'n': None}","{7: 0.5}","[1.0, 2.0]"`
  const { types, rows, warnings } = await read('frame.csv', `id,tags,numpy,doc,sparse,vector\n${row}\n`)
  assert.deepEqual(
    { types, rows, warnings },
    {
      types: 'id:Int64 tags:Array numpy:Array doc:JSON sparse:SparseFloatVector vector:FloatVector',
      rows: [
        {
          id: 1,
          tags: ['a', "it's", 'x\ty'],
          numpy: ['b', 'c'],
          doc: { ok: true, n: null },
          sparse: { 7: 0.5 },
          vector: [1, 2],
        },
      ],
      warnings: [],
    },
  )
})

test('a fixed-length list column becomes the vector, and a variable-length one remains an array', async () => {
  const { types } = await read('lists.jsonl', '{"id":1,"a":[1,2],"b":[1,2]}\n{"id":2,"a":[1],"b":[3,4]}')
  assert.equal(types, 'id:Int64 a:Array b:FloatVector')
})

test('JSON Lines keeps large integers, and widens a type for a late value', async () => {
  const lines = Array.from({ length: 3_000 }, (_, id) => `{"id":${id},"n":1,"vec":[1,2]}`)
  const last = '{"vec":[3,4],"id":-9223372036854775808,"n":0.5,"doc":{"k":9007199254740993},"größe":1}'
  const { types, rows } = await read('late.jsonl', `\ufeff${lines.join('\r\n')}\r\n\r\n${last}`, {}, 2_999)
  assert.equal(types, 'id:Int64 n:Double vec:FloatVector doc:JSON größe:Int64')
  assert.deepEqual(rows, [
    { id: 2_999, n: 1, vec: [1, 2], doc: null, größe: null },
    { id: -(2n ** 63n), n: 0.5, vec: [3, 4], doc: { k: 9_007_199_254_740_993n }, größe: 1 },
  ])
})

test('Parquet rows stay aligned across pages and row groups, from any position', async () => {
  const expected = Array.from({ length: 5_000 }, (_, id) => ({
    id,
    name: id % 3 === 0 ? null : `n${id}`,
    tags: id % 5 === 0 ? null : Array.from({ length: id % 4 }, (_item, at) => `t${at}`),
    vector: [id, 0.5, -1 - id],
  }))
  const list = (name: string, item: object): object[] => [
    { name, repetition_type: 'OPTIONAL', converted_type: 'LIST', num_children: 1 },
    { name: 'list', repetition_type: 'REPEATED', num_children: 1 },
    { name: 'element', repetition_type: 'OPTIONAL', ...item },
  ]
  const text = { type: 'BYTE_ARRAY', converted_type: 'UTF8' }
  const file = parquetWriteBuffer({
    columnData: (['id', 'name', 'tags', 'vector'] as const).map((name) => ({
      name,
      data: expected.map((row) => row[name]),
    })),
    schema: [
      { name: 'root', num_children: 4 },
      { name: 'id', type: 'INT32', repetition_type: 'REQUIRED' },
      { name: 'name', repetition_type: 'OPTIONAL', ...text },
      ...list('tags', text),
      ...list('vector', { type: 'FLOAT' }),
    ] as never,
    rowGroupSize: 3_100,
    pageSize: 1_000,
  })
  for (const skip of [0, 2_345, 3_100, 4_999]) {
    const { types, rows } = await read('rows.parquet', new Uint8Array(file), {}, skip)
    assert.equal(types, 'id:Int64 name:VarChar tags:Array vector:FloatVector')
    assert.equal(rows.length, expected.length - skip)
    for (const [at, row] of rows.entries()) assert.deepEqual(row, expected[skip + at])
  }
  await assert.rejects(read('cut.parquet', new Uint8Array(file, 0, 9_000)), /cannot read .*cut\.parquet/)
})

test('a bad row is reported with file, line and field, or skipped on request', async () => {
  const bad = `${CLEAN}3,c,1,"[1,2,3]"\n4,d,1,"[1,2]",extra\n,e,1,"[1,2]"\n`
  await assert.rejects(read('bad.csv', bad), /bad\.csv, line 5, field 'vector': expected a vector of dim 2/)
  await assert.rejects(read('bad.csv', bad, { maxBadRows: 2 }), /line 7, field 'id': a value is required/)
  const { rows, warnings } = await read('bad.csv', bad, { maxBadRows: 3 })
  assert.deepEqual(rows, ROWS)
  assert.match(warnings[1] ?? '', /line 6: the row has 5 cells, but the header has 4/)
  await assert.rejects(
    read('open.csv', `${CLEAN}3,"c,1,[1]\n4,d\n`),
    /open\.csv, line 5: a quote is not closed/,
  )
  const type = new Map([['at', 'Geometry']])
  await assert.rejects(read('wkt.csv', 'at,v\nPOINT (1,"[1,2]"\n', { type }), /wkt\.csv, line 2, field 'at'/)
  await assert.rejects(read('bad.jsonl', '{"v":[1,2]}\n\n{"v":[1,\n'), /bad\.jsonl, line 3: invalid JSON/)
})

test('an outlier value is reported instead of changing the type of its column', async () => {
  const csv = (...cells: string[]): string => `x,v\n${cells.map((cell) => `${cell},"[1,2]"\n`).join('')}`
  const typeOf = async (...given: Parameters<typeof read>): Promise<string | undefined> =>
    /x:(\w+)/.exec((await read(...given)).types)?.[1]
  const columns = { Double: ['1.5', '2'], Bool: ['true', 'false'], Array: ['[1]', '[]'], JSON: ['{}', '{}'] }
  for (const [type, good] of Object.entries(columns)) {
    const odd = csv(...good, '1O')
    await assert.rejects(
      read('odd.csv', odd),
      /odd\.csv, line 4, field 'x': found "1O", but 2 of .* 3 values/,
    )
    const { types, rows, warnings } = await read('odd.csv', odd, { maxBadRows: 1 })
    assert.deepEqual([types.split(' ')[1], rows.length], [`x:${type}`, 2])
    assert.match(warnings.at(-1) ?? '', /^skipped .*line 4, field 'x'/)
    assert.equal(await typeOf('odd.csv', odd, { type: new Map([['x', 'VarChar']]) }), 'VarChar')
  }
  const lines = ['1', '"n/a"', '3'].map((x) => `{"x":${x},"v":[1,2]}`).join('\n')
  await assert.rejects(read('odd.jsonl', lines), /odd\.jsonl, line 2, field 'x': found "n\/a"/)
  assert.equal(await typeOf('titles.csv', csv('1984', 'Dune', 'Emma')), 'VarChar')
  assert.equal(await typeOf('codes.csv', csv('12345', '23456', '01234')), 'VarChar')
  assert.equal(await typeOf('gaps.csv', csv('1', 'N/A', '3')), 'Int64')
})

test('an ambiguous file fails with an error that suggests the option that resolves the ambiguity', async () => {
  const grouped = 'id,price,vector\n1,"1,234","[1,2]"\n'
  await assert.rejects(read('n.csv', grouped), /line 2, field 'price': "1,234" .* --decimal-mark/)
  assert.equal((await read('n.csv', grouped, { decimalMark: '.' })).rows[0]?.['price'], 1_234)
  assert.equal((await read('n.csv', grouped, { decimalMark: ',' })).rows[0]?.['price'], 1.234)
  const latin = Buffer.from(CLEAN, 'latin1')
  await assert.rejects(read('l.csv', latin), /line 2: the text is not valid UTF-8/)
  assert.deepEqual((await read('l.csv', latin, { encoding: 'windows-1252' })).rows, ROWS)
  await assert.rejects(
    read('d.csv', 'id,id,vector\n1,2,"[1,2]"\n'),
    /columns 'id' and 'id' name the same field/,
  )
  const ignored = await read('d.csv', 'id,ID,vector\n1,x,"[1,2]"\n', { ignore: ['ID'] })
  assert.deepEqual(ignored.rows, [{ id: 1, vector: [1, 2] }])
  assert.equal((await read('z.csv', 'zip,vector\n01234,"[1,2]"\n')).rows[0]?.['zip'], '01234')
})
