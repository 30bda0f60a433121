/** Reads CSV as spreadsheets save it: any common delimiter, title rows above the header, blank rows and repeated headers. */
import { invalidInput } from '../source.ts'
import { type CsvRecord, type Dialect, parseRecords, parseSample } from './csv-records.ts'
import {
  type DecimalMark,
  EMPTY_TEXT,
  type FileReader,
  type FileRow,
  type RowBlock,
  type TextOptions,
} from './reader.ts'
import { countLineFeeds, ROW_CHARS_MAX, readText } from './text-chunks.ts'

const DELIMITERS = [',', ';', '\t', '|']
const SAMPLE_CHARS = 128 * 1024
const SAMPLE_RECORDS = 200

type Layout = {
  readonly parsing: Dialect
  /** The number of records before the header. */
  readonly headerAt: number
  readonly header: readonly string[]
  readonly records: readonly string[][]
}

export async function openCsv(path: string, options: TextOptions): Promise<FileReader> {
  let sample = ''
  for await (const { text } of readText(path, options.encoding)) {
    sample += text
    if (sample.length > SAMPLE_CHARS && countLineFeeds(sample) > 20) break
    if (sample.length > ROW_CHARS_MAX) break
  }
  const layout =
    options.isExport === true ? exportLayout(sample) : findLayout(path, sample, options.delimiter)
  const { header, records } = layout
  // pandas and R write their row numbers under an empty name.
  const hasRowNumbers =
    header[0] === '' && records.length > 0 && records.every(([cell = '']) => /^\s*\d+\s*$/.test(cell))
  // A writer that quotes the header quotes every cell, so in such a file "" means a missing value rather than an empty string.
  const hasEmptyText = !sample.startsWith('"') && !sample.includes(`"${header.at(-1)}"`)
  return {
    values: 'cells',
    types: new Map(),
    decimalMark: options.decimalMark ?? detectDecimalMark(layout),
    ...(hasRowNumbers ? { index: { name: 'column_1', isData: false } } : {}),
    blocks: (skip) =>
      readBlocks(path, options, { ...layout, hasEmptyText: hasEmptyText || options.isExport === true }, skip),
  }
}

function exportLayout(sample: string): Layout {
  const parsing = { delimiter: ',' }
  return { parsing, headerAt: 0, header: readSample(sample, parsing)[0] ?? [], records: [] }
}

function readSample(sample: string, parsing: Dialect): string[][] {
  const records = parseSample(sample, parsing, SAMPLE_RECORDS)
  // Drop the last record of a truncated sample, because it may be incomplete.
  return sample.length > SAMPLE_CHARS && records.length > 2 ? records.slice(0, -1) : records
}

function findLayout(path: string, sample: string, given: string | undefined): Layout {
  const declared = given?.replace(/^(\\t|tab)$/, '\t') ?? /^"?sep=(.)/.exec(sample)?.[1]
  const layouts = (declared === undefined ? DELIMITERS : [declared]).flatMap(
    (one) => tryLayout(sample, one) ?? [],
  )
  const fitOf = ({ records, header }: Layout): number =>
    records.filter((cells) => cells.length === header.length).length / Math.max(1, records.length)
  const [best, second] = layouts
    .filter(({ header }) => header.length > 1)
    .toSorted((left, right) => fitOf(right) - fitOf(left) || right.header.length - left.header.length)
  // Prefer a single-column layout if no delimiter fits well, because one column of text may contain any of the other delimiters.
  const single = layouts.find((one) => one.header.length === 1 && fitOf(one) === 1)
  if (single !== undefined && (best === undefined || (best.headerAt > 0 && fitOf(best) <= 0.5))) return single
  if (best && second && fitOf(best) === fitOf(second) && best.header.length === second.header.length) {
    const [one, other] = [best, second].map(({ parsing }) => JSON.stringify(parsing.delimiter))
    throw invalidInput(`${path}: the delimiter could be ${one} or ${other}`, 'Choose one with --delimiter.')
  }
  const layout = best ?? layouts.at(-1)
  if (layout !== undefined) return layout
  throw invalidInput(`${path} has no header row`, 'The first row of the table must name the columns.')
}

/**
 * Detects the layout for one delimiter. The header is the first row with the most non-empty cells, among the rows above the
 * first array or number.
 */
function tryLayout(sample: string, delimiter: string): Layout | null {
  const filled = (cells: readonly string[]): string[] => cells.filter((cell) => cell.trim() !== '')
  const plain = { delimiter }
  const all = readSample(sample, plain)
  const isName = (cell: string): boolean => !/^\s*"?([[{]|[+-]?[\d.,]+[\]}"]*\s*$)/.test(cell)
  const firstData = all.findIndex((cells) => filled(cells).length > 1 && !filled(cells).every(isName))
  const above = firstData < 0 ? all : all.slice(0, firstData)
  // Count an empty first cell too, because the index column of a data frame has no name.
  const widthOf = (cells: readonly string[]): number =>
    filled(cells).length +
    Number(cells[0] === '' && cells.length > 1 && filled(cells).length === cells.length - 1)
  // In a file of text alone, a row with a stray delimiter must not become the header.
  const usual = usualLength(all.filter((cells) => filled(cells).length > 0))
  const widths = above.map(widthOf)
  const width = Math.max(0, ...widths.filter((one, at) => one <= usual || at === 0 || at === firstData - 1))
  const headerAt = above.findIndex((cells, at) => widths[at] === width && !cells[0]?.startsWith('sep='))
  const header = all[headerAt]
  if (header === undefined || width === 0) return null
  // "a, b, c": the space belongs to the delimiter.
  const isPadded = header.length > 1 && header.slice(1).every((cell) => cell.startsWith(' '))
  const parsing = isPadded ? { ...plain, ltrim: true, rtrim: header[0]?.endsWith(' ') === true } : plain
  const parsed = isPadded ? readSample(sample, parsing) : all
  const records = parsed.slice(headerAt + 1).filter((cells) => filled(cells).length > 0)
  return { parsing, headerAt, header: (parsed[headerAt] ?? header).map((cell) => cell.trim()), records }
}

function usualLength(records: readonly string[][]): number {
  const groups = [...Map.groupBy(records, ({ length }) => length)]
  return groups.toSorted(([, left], [, right]) => right.length - left.length)[0]?.[0] ?? 0
}

/**
 * The decimal mark is a comma only if the file is not comma-separated, and contains a number such as 1,5 but none such as
 * 1.5.
 */
function detectDecimalMark({ parsing, records }: Layout): DecimalMark | null {
  if (parsing.delimiter === ',') return null
  const cells = records.flat().map((cell) => cell.trim())
  const isDecimal = (cell: string, mark: string): boolean =>
    new RegExp(`^[+-]?\\d+[${mark}]\\d+$`).test(cell) && !/^[+-]?[1-9]\d{0,2}[.,]\d{3}$/.test(cell)
  return cells.some((cell) => isDecimal(cell, ',')) && !cells.some((cell) => isDecimal(cell, '.'))
    ? ','
    : null
}

async function* readBlocks(
  path: string,
  { encoding, isExport = false }: TextOptions,
  { parsing, headerAt, header, hasEmptyText }: Layout & { readonly hasEmptyText: boolean },
  skip: number,
): AsyncGenerator<RowBlock> {
  const names = header.map((name, at) => name || `column_${at + 1}`)
  const rowOf = ({ cells, quotedEmpty, line }: CsvRecord): FileRow => {
    const isRagged =
      cells.length !== header.length &&
      (header.slice(cells.length).some((name) => name !== '') ||
        cells.slice(header.length).some((cell) => cell !== ''))
    if (isRagged) {
      const problem = `the row has ${cells.length} cells, but the header has ${header.length}; quote cells that contain the delimiter`
      return { line, names, values: [], problem }
    }
    // A column without a name exists only where it has a value.
    const values: unknown[] = header.map((name, at) => (name === '' && !cells[at] ? undefined : cells[at]))
    for (const at of quotedEmpty) if (header[at]) values[at] = EMPTY_TEXT
    return { line, names, values }
  }
  let [nextPosition, count] = [0, 0]
  for await (const { records, progress } of parseRecords(
    path,
    readText(path, encoding),
    parsing,
    hasEmptyText,
  )) {
    const [rows, notices]: [FileRow[], string[]] = [[], []]
    for (const record of records) {
      const { cells } = record
      const position = nextPosition++
      const isBlank = !isExport && cells.every((cell) => cell.trim() === '')
      if (position === headerAt || isBlank || (position < headerAt && cells[0]?.startsWith('sep='))) continue
      if (position < headerAt) notices.push('skipped the lines above the header')
      else if (!isExport && cells.every((cell, at) => cell.trim() === header[at]))
        notices.push('skipped lines that repeat the header')
      else if (count++ >= skip) rows.push(rowOf(record))
    }
    yield { rows, progress, notices }
  }
}
