/**
 * Reads CSV as spreadsheets save it: any common delimiter, title rows above the header, blank rows and repeated headers.
 *
 * Failure model: if a guess about the layout could drop or merge rows, the reader fails and names the option that decides.
 */
import { invalidInput } from '../source.ts'
import { guessHeader, type HeaderGuess } from './csv-header.ts'
import {
  type CsvRecord,
  countLines,
  type Dialect,
  isBlank,
  isDelimiterLine,
  mergesRows,
  parseRecords,
  parseSample,
  QUOTES_HINT,
} from './csv-records.ts'
import { evidentMark, mayBeGrouped } from './numbers.ts'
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
  /** The number of records before the header; -1 without a header. */
  readonly headerAt: number
  readonly header: readonly string[]
  readonly records: readonly string[][]
  readonly doubt: HeaderGuess['doubt']
}

type Candidate = Layout & {
  /** The line of the header. */
  readonly line: number
  /** The first line that is not blank. */
  readonly topLine: number
  /** The share of the records that are as long as the header. */
  readonly fit: number
}

export async function openCsv(path: string, options: TextOptions): Promise<FileReader> {
  let sample = ''
  for await (const { text } of readText(path, options)) {
    sample += text
    if (sample.length > SAMPLE_CHARS && countLineFeeds(sample) > (options.isExport === true ? 0 : 20)) break
    if (sample.length > ROW_CHARS_MAX) break
  }
  const layout = options.isExport === true ? exportLayout(sample) : findLayout(path, sample, options)
  const { header, records } = layout
  // pandas and R write their row numbers under an empty name.
  const hasRowNumbers =
    header[0] === '' && records.length > 0 && records.every(([cell = '']) => /^\s*\d+\s*$/.test(cell))
  // A writer that quotes the header quotes every cell, so in such a file "" means a missing value rather than an empty string.
  const hasEmptyText = !sample.startsWith('"') && !sample.includes(`"${header.at(-1)}"`)
  const decimalMark = options.decimalMark ?? detectDecimalMark(layout)
  return {
    values: 'cells',
    types: new Map(),
    decimalMark,
    isPointAmbiguous: decimalMark === null && layout.parsing.delimiter !== ',' && !hasFraction(layout, '.'),
    ...(hasRowNumbers ? { index: { name: 'column_1', isData: false } } : {}),
    blocks: (skip) =>
      readBlocks(path, options, { ...layout, hasEmptyText: hasEmptyText || options.isExport === true }, skip),
  }
}

function exportLayout(sample: string): Layout {
  const parsing = { delimiter: ',' }
  return { parsing, headerAt: 0, header: readSample(sample, parsing)[0] ?? [], records: [], doubt: null }
}

function readSample(sample: string, parsing: Dialect, titleLines = 0): string[][] {
  const records = parseSample(sample, parsing, SAMPLE_RECORDS + titleLines)
  // Drop the last record of a truncated sample, because it may be incomplete.
  return sample.length > SAMPLE_CHARS && records.length > 2 ? records.slice(0, -1) : records
}

function findLayout(path: string, sample: string, options: TextOptions): Layout {
  const declared = options.delimiter?.replace(/^(\\t|tab)$/, '\t') ?? /^"?sep=(.)/.exec(sample)?.[1]
  const candidates = (declared === undefined ? DELIMITERS : [declared]).flatMap(
    (one) => tryLayout(sample, one, options) ?? [],
  )
  const isNamed = ({ parsing }: Layout): boolean => parsing.delimiter === '\t' && /\.tsv(\.\w+)?$/i.test(path)
  const compare = (left: Candidate, right: Candidate): number =>
    Number(left.doubt === 'titles') - Number(right.doubt === 'titles') ||
    right.fit - left.fit ||
    Number(isNamed(right)) - Number(isNamed(left)) ||
    right.header.length - left.header.length
  const [best, second] = candidates.filter(({ header }) => header.length > 1).toSorted(compare)
  // One column of text may contain any of the other delimiters in a few of its rows.
  const single = candidates.find(({ header, fit }) => header.length === 1 && fit === 1)
  const firstLine = /.+/.exec(sample)?.[0] ?? ''
  const isSingle =
    best === undefined ||
    (best.doubt === 'titles' && best.fit <= 0.5 && !firstLine.includes(best.parsing.delimiter))
  const layout = (isSingle ? single : undefined) ?? best ?? candidates.at(-1)
  if (layout === undefined)
    throw invalidInput(
      `${path} has no header row`,
      'The first row of the table, or the one at --header-line, must name the columns.',
    )
  const isAccepted = layout.doubt === null || layout.doubt === 'weak'
  if (layout === best && isAccepted && second !== undefined && compare(best, second) === 0) {
    const [one, other] = [best, second].map(({ parsing }) => JSON.stringify(parsing.delimiter))
    throw invalidInput(`${path}: the delimiter could be ${one} or ${other}`, 'Choose one with --delimiter.')
  }
  const { doubt, line, topLine } = layout
  if (isAccepted) return layout
  if (doubt === 'titles')
    throw invalidInput(
      `${path}, line ${line}: this could be a header below titles, or a row`,
      `Pass --header-line ${line} if this line names the columns, --header-line ${topLine} if line ${topLine} does, or --no-header if every line is a row.`,
    )
  throw invalidInput(
    `${path}, line ${line}: the header looks like a row of data`,
    'Pass --header-line with the number of the line that names the columns, or --no-header if every line is a row.',
  )
}

function tryLayout(sample: string, delimiter: string, options: TextOptions): Candidate | null {
  const plain: Dialect = options.quotes === false ? { delimiter, quote: false } : { delimiter }
  const { headerLine, header: hasHeader = true } = options
  const all = readSample(sample, plain, headerLine)
  const lines = [1]
  for (const cells of all) lines.push((lines.at(-1) as number) + countLines(cells))
  const isRow = (cells: readonly string[]): boolean => !isBlank(cells) && !isDelimiterLine(cells)
  const { at, doubt } = (hasHeader && headerLine === undefined
    ? guessHeader(all, options.isFieldName)
    : null) ?? {
    at: headerLine === undefined ? all.findIndex(isRow) : lines.indexOf(headerLine),
    doubt: null,
  }
  const first = all[at]
  if (first === undefined || isBlank(first)) return null
  // "a, b, c": the space belongs to the delimiter.
  const isPadded = first.length > 1 && first.slice(1).every((cell) => cell.startsWith(' '))
  const parsing = isPadded ? { ...plain, ltrim: true, rtrim: first[0]?.endsWith(' ') === true } : plain
  const parsed = isPadded ? readSample(sample, parsing, headerLine) : all
  const header = (parsed[at] ?? first).map((cell, column) =>
    hasHeader ? cell.trim() : `column_${column + 1}`,
  )
  const headerAt = hasHeader ? at : -1
  const records = parsed.slice(headerAt + 1).filter(isRow)
  const fit = records.filter(({ length }) => length === header.length).length / Math.max(1, records.length)
  const topLine = lines[all.findIndex(isRow)] as number
  return { parsing, headerAt, header, records, doubt, line: lines[at] as number, topLine, fit }
}

/**
 * A number with both marks, such as 42,599.00, has one reading. So has 1,5 unless commas delimit the file. Null if the file has
 * no such number, or has numbers in both formats.
 */
function detectDecimalMark(layout: Layout): DecimalMark | null {
  const marks = new Set(numericCells(layout).map(evidentMark))
  const hasComma = marks.has(',') || (layout.parsing.delimiter !== ',' && hasFraction(layout, ','))
  if (hasComma) return marks.has('.') || hasFraction(layout, '.') ? null : ','
  return marks.has('.') ? '.' : null
}

/** The cells of the columns that hold mostly numbers. An amount in a column of notes says nothing about the other columns. */
function numericCells({ header, records }: Layout): string[] {
  return header.flatMap((_, at) => {
    const cells = records.map((record) => record[at]?.trim() ?? '').filter(Boolean)
    const numbers = cells.filter((cell) => !/\p{L}/u.test(cell))
    return 2 * numbers.length > cells.length ? numbers : []
  })
}

function hasFraction({ records }: Layout, mark: DecimalMark): boolean {
  const fraction = new RegExp(`^[+-]?\\d+[${mark}]\\d+$`)
  return records.flat().some((cell) => fraction.test(cell.trim()) && !mayBeGrouped(cell.trim()))
}

async function* readBlocks(
  path: string,
  options: TextOptions,
  { parsing, headerAt, header, doubt, hasEmptyText }: Layout & { readonly hasEmptyText: boolean },
  skip: number,
): AsyncGenerator<RowBlock> {
  const { isExport = false, quotes } = options
  const names = header.map((name, at) => name || `column_${at + 1}`)
  const rowOf = ({ cells, quotedEmpty, line }: CsvRecord): FileRow => {
    // Unnamed columns at the end may be absent, unless a stray quote has swallowed their delimiters.
    const isRagged =
      cells.length !== header.length &&
      (cells.some((cell) => cell.startsWith('"') && cell.includes(parsing.delimiter)) ||
        header.slice(cells.length).some((name) => name !== '') ||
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
  // In a single column, a value that equals the name is more likely a row than a repeated header.
  const canRepeat = !isExport && headerAt >= 0 && header.length > 1
  const repeatsHeader = (cells: readonly string[]): boolean =>
    canRepeat && cells.length === header.length && cells.every((cell, at) => cell.trim() === header[at])
  let [nextPosition, count] = [0, 0]
  for await (const { records, progress } of parseRecords(
    path,
    readText(path, options),
    parsing,
    hasEmptyText,
  )) {
    const [rows, notices]: [FileRow[], string[]] = [[], []]
    for (const record of records) {
      const { cells } = record
      const position = nextPosition++
      if (!isExport && quotes === undefined && mergesRows(record, parsing, header.length))
        throw invalidInput(
          `${path}, line ${record.line}: a quote joins this line and the following ones into one row`,
          `${QUOTES_HINT} If the lines are one row, pass --quotes.`,
        )
      if (position === headerAt && doubt === 'weak')
        notices.push(`line ${record.line} is read as the header; if it is a row, pass --no-header`)
      if (
        position === headerAt ||
        (!isExport && isBlank(cells)) ||
        (position === 0 && isDelimiterLine(cells))
      )
        continue
      if (position < headerAt) notices.push(`skipped line ${record.line}, which is above the header`)
      else if (repeatsHeader(cells)) notices.push('skipped lines that repeat the header')
      else if (count++ >= skip) rows.push(rowOf(record))
    }
    yield { rows, progress, notices }
  }
}
