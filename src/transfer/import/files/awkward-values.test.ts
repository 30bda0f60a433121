/**
 * Tables of edge-case values are written in each format without using the exporter. Each import must preserve the values or
 * report the affected column.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import {
  Bool,
  Field,
  Float64,
  Int64,
  List,
  Table,
  tableToIPC,
  Uint64,
  Utf8,
  vectorFromArray,
} from 'apache-arrow'
import fc from 'fast-check'
import { parquetWriteBuffer } from 'hyparquet-writer'
import { importContent } from '../../../../test/support/import/read-file.ts'
import { StorageError } from '../../../base/errors/errors.ts'
import { stringifyExactJson } from '../../../state/tables/values/exact-json.ts'

const SEED = Number(process.env['SEED'] ?? 20_260_131)
const RUNS = Number(process.env['RUNS'] ?? 120)

type Scalar = string | number | bigint | boolean
type Value = Scalar | Scalar[] | null
type Column = {
  readonly name: string
  readonly kind: keyof typeof KINDS
  readonly isList: boolean
  readonly values: Value[]
}

const TEXTS = [
  '+4912345',
  '007',
  '1.10',
  '1.1',
  '1.9',
  '12E3',
  '1,5',
  'NA',
  'null',
  '-',
  'true',
  ' x ',
  '',
  '"',
  'a\r\nb',
  '\ufeffé',
  '=1+1',
  '[1]',
  '0x10',
  '9007199254740993',
  '0.12345678901234567891',
  '1e999',
  '😀',
  '下雨了，带伞。',
  '１２３',
  '١٢٣',
  'ｶﾀｶﾅ',
  'не число',
  'שלום',
  'น้ำ',
  '𠮷',
  'e\u0301',
  '\u3000全角\u3000',
]
const KINDS = {
  text: {
    arbitrary: fc.oneof(fc.constantFrom(...TEXTS), fc.string({ unit: 'binary', maxLength: 5 })),
    arrow: new Utf8(),
    parquet: { type: 'BYTE_ARRAY', converted_type: 'UTF8' },
  },
  code: {
    arbitrary: fc.constantFrom('+1', '01', '1', '1.10', '1.1', '2.5', '9007199254740993'),
    arrow: new Utf8(),
    parquet: { type: 'BYTE_ARRAY' },
  },
  long: {
    arbitrary: fc.oneof(
      fc.constantFrom(16_777_217n, 2n ** 53n + 1n, 1n),
      fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n),
    ),
    arrow: new Int64(),
    parquet: { type: 'INT64' },
  },
  unsigned: {
    arbitrary: fc.bigInt(0n, 2n ** 64n - 1n),
    arrow: new Uint64(),
    parquet: { type: 'INT64', converted_type: 'UINT_64' },
  },
  double: {
    arbitrary: fc.oneof(
      fc.double({ noNaN: true, noDefaultInfinity: true }),
      fc.constantFrom(0.1, 13.404954123, 1e21, 2),
    ),
    arrow: new Float64(),
    parquet: { type: 'DOUBLE' },
  },
  flag: { arbitrary: fc.boolean(), arrow: new Bool(), parquet: { type: 'BOOLEAN' } },
}
const NAMES = [
  'member_ids',
  'bbox',
  'userId',
  'user_id',
  'version',
  'remember',
  'scores',
  '版本',
  'Größe',
  'цена',
  'السعر',
  'काम',
  'कम',
  'จำนวน',
  'データ',
  '이름',
  '𠮷',
]

const tables = fc
  .tuple(fc.integer({ min: 1, max: 5 }), fc.shuffledSubarray(NAMES, { minLength: 1, maxLength: 4 }))
  .chain(([length, names]) =>
    fc.tuple(
      ...names.map((name) =>
        fc
          .tuple(fc.constantFrom(...(Object.keys(KINDS) as Column['kind'][])), fc.boolean())
          .chain(([kind, isList]) => {
            const item: fc.Arbitrary<Scalar> = KINDS[kind].arbitrary
            const value = fc.option<Value>(isList ? fc.array(item, { minLength: 2, maxLength: 3 }) : item, {
              freq: 8,
            })
            return fc
              .array(value, { minLength: length, maxLength: length })
              .map((values): Column => ({ name, kind, isList, values }))
          }),
      ),
    ),
  )

const rowsOf = (columns: readonly Column[]): Record<string, Value>[] =>
  (columns[0] as Column).values.map((_, row) =>
    Object.fromEntries(columns.map(({ name, values }) => [name, values[row] as Value])),
  )

const WRITERS: Record<string, (columns: readonly Column[]) => string | Uint8Array> = {
  jsonl: (columns) => rowsOf(columns).map(stringifyExactJson).join('\n'),
  json: (columns) => stringifyExactJson(rowsOf(columns)),
  csv(columns) {
    const cell = (value: Value): string =>
      value === null
        ? ''
        : `"${(typeof value === 'string' ? value : stringifyExactJson(value)).replaceAll('"', '""')}"`
    return [
      columns.map(({ name }) => name),
      ...rowsOf(columns).map((row) => Object.values(row).map(cell)),
    ].join('\n')
  },
  arrow(columns) {
    const vectorOf = ({ kind, isList, values }: Column): unknown =>
      vectorFromArray(
        values,
        isList ? new List(new Field('item', KINDS[kind].arrow, true)) : KINDS[kind].arrow,
      )
    return tableToIPC(
      new Table(Object.fromEntries(columns.map((column) => [column.name, vectorOf(column)])) as never),
      'file',
    )
  },
  parquet(columns) {
    const optional = { repetition_type: 'OPTIONAL' }
    const elementsOf = ({ name, kind, isList }: Column): object[] => [
      ...(isList
        ? [
            { name, ...optional, converted_type: 'LIST', num_children: 1 },
            { name: 'list', repetition_type: 'REPEATED', num_children: 1 },
          ]
        : []),
      { name: isList ? 'element' : name, ...optional, ...KINDS[kind].parquet },
    ]
    const bytesOf = (value: Value): unknown =>
      Array.isArray(value) ? value.map(bytesOf) : typeof value === 'string' ? Buffer.from(value) : value
    const columnData = columns.map(({ name, values }) => ({
      name,
      data: values.map(bytesOf),
      encoding: 'PLAIN' as const,
    }))
    const schema = [{ name: 'root', num_children: columns.length }, ...columns.flatMap(elementsOf)]
    return new Uint8Array(parquetWriteBuffer({ columnData, schema: schema as never, statistics: false }))
  },
}

/** A number may become the text of its digits. A CSV cell has no type, so its text may become the value that prints as that text. */
function isEqual(stored: unknown, written: Value, isCell: boolean): boolean {
  if (Array.isArray(written))
    return (
      Array.isArray(stored) &&
      stored.length === written.length &&
      written.every((item, at) => isEqual(stored[at], item, false))
    )
  if (written === null || stored === null) return stored === written
  if (typeof written === 'string')
    return stored === written || (isCell && stringifyExactJson(stored) === written.trim())
  if (typeof written === 'number') return Number(stored) === written && typeof stored !== 'object'
  return String(stored as Scalar) === String(written)
}

for (const [format, write] of Object.entries(WRITERS))
  test(`edge-case values in ${format} are preserved, or their column is reported (seed ${SEED})`, async () => {
    let imports = 0
    const property = fc.asyncProperty(tables, async (columns) => {
      const vector: Column = {
        name: 'vector',
        kind: 'double',
        isList: true,
        values: (columns[0] as Column).values.map(() => [0.5, 2]),
      }
      const isCsv = format === 'csv'
      const imported = await importContent(`table.${format}`, write([...columns, vector])).catch(
        (error: unknown) => {
          // Only a CSV import may fail, because only CSV can be ambiguous. The error must identify the column.
          assert(
            isCsv &&
              error instanceof StorageError &&
              columns.some(({ name }) => error.message.includes(`'${name}'`)),
            error as Error,
          )
          return null
        },
      )
      if (imported === null) return
      imports++
      assert.equal(imported.rows.length, vector.values.length)
      for (const { name, values } of columns)
        for (const [row, written] of values.entries()) {
          const stored: unknown = imported.rows[row]?.[name]
          if (isEqual(stored, written, isCsv)) continue
          const about: string = imported.warnings
            .filter((warning) => warning.startsWith(`field '${name}'`))
            .join()
          const isNull: boolean =
            stored === null &&
            typeof written === 'string' &&
            (/^\s*(null)?\s*$/.test(written) || about.includes('stored as null'))
          const isUnpadded: boolean = stored === Number(written) && about.includes('trailing zeros')
          assert(isCsv && (isNull || isUnpadded), `${name}: ${stringifyExactJson([written, stored])}`)
        }
    })
    await fc.assert(property, { seed: SEED, numRuns: RUNS })
    assert(imports > 0.8 * RUNS, `only ${imports} tables were imported`)
  })
