import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import fc from 'fast-check'
import { openCsv } from './csv.ts'
import { type CsvRecord, parseRecords } from './csv-records.ts'
import { parseJson } from './json-parser.ts'
import { scanFloats } from './numbers.ts'

const SEED = { seed: 20_260_131, numRuns: 300 }

test('the parser agrees with JSON.parse, except that it keeps large integers', () => {
  const narrow = (_key: string, value: unknown): unknown =>
    typeof value === 'bigint' ? Number(value) : value
  fc.assert(
    fc.property(fc.json({ maxDepth: 3 }), (text) =>
      assert.equal(JSON.stringify(parseJson(text), narrow), JSON.stringify(JSON.parse(text))),
    ),
    SEED,
  )
  for (const text of ['[1,]', '[01]', '{"a" 1}', '[1] 2', '"a', '[1e]', '[-]', '[1,é]'])
    assert.throws(() => parseJson(text), SyntaxError, text)
})

test('the fast vector scanner returns the same floats as Number', () => {
  const digits = fc.integer({ min: 1, max: 21 })
  const item = fc
    .tuple(fc.float({ noNaN: true, noDefaultInfinity: true }), digits)
    .map(([value, count]) => value.toPrecision(count))
  fc.assert(
    fc.property(fc.array(item, { minLength: 1 }), (items) =>
      assert.deepEqual(scanFloats(`[${items.join(', ')}]`, 0)?.floats, Float32Array.from(items, Number)),
    ),
    SEED,
  )
})

test('CSV parsing gives the same records regardless of chunk boundaries', async () => {
  const text = 'é,"b ""c""\r\nd",\r\n"",5" nail,"x"y\r\r\n1\r,""'
  const expected = [
    { cells: ['é', 'b "c"\r\nd', ''], quotedEmpty: [], line: 1, source: 'é,"b ""c""\r\nd",\r\n' },
    { cells: ['', '5" nail', '"x"y'], quotedEmpty: [0], line: 3 },
    { cells: ['1'], quotedEmpty: [], line: 4 },
    { cells: ['', ''], quotedEmpty: [1], line: 5 },
  ]
  for (let cut = 0; cut <= text.length; cut++) {
    const chunks = [text.slice(0, cut), text.slice(cut)].map((part) => ({ text: part, progress: 0 }))
    const found: CsvRecord[] = []
    for await (const { records } of parseRecords('a.csv', chunks, { delimiter: ',' }, true))
      found.push(...records)
    assert.deepEqual(found, expected, `split at ${cut}`)
  }
})

test('every line of an export is a row, even if it is blank or equals the header', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-csv-'))
  t.after(() => rm(directory, { recursive: true }))
  const path = join(directory, 'export.csv')
  await writeFile(path, 'word\r\nword\r\n" "\r\n')
  const values: unknown[] = []
  for await (const { rows } of (await openCsv(path, { isExport: true })).blocks(0))
    values.push(...rows.flatMap((row) => row.values))
  assert.deepEqual(values, ['word', ' '])
})
