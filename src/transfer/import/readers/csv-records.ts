/** Parses CSV text into records with csv-parse. Any line ending is accepted, and a quote inside an unquoted cell is text. */
import { Buffer } from 'node:buffer'
import { finished } from 'node:stream/promises'
import { CsvError, type Options, parse } from 'csv-parse'
import { parse as parseAll } from 'csv-parse/sync'
import { invalidInput } from '../source.ts'
import { countLineFeeds, LINE_CHARS_MAX, type TextChunk } from './text-chunks.ts'

/** `ltrim`, `rtrim`: spaces after, or before, a delimiter belong to it. */
export type Dialect = {
  readonly delimiter: string
  readonly ltrim?: boolean
  readonly rtrim?: boolean
  readonly quote?: false
}

export type CsvRecord = {
  readonly cells: string[]
  /** The positions of cells written as `""`. */
  readonly quotedEmpty: readonly number[]
  readonly line: number
  /** The text of a record that spans several lines. */
  readonly source?: string
}

export const QUOTES_HINT =
  'Close the quote, or pass --no-quotes if quotes are ordinary characters in this file.'

const PARSING: Options = {
  record_delimiter: ['\r\r\n', '\r\n', '\n', '\r'],
  relax_column_count: true,
  relax_quotes: true,
  max_record_size: LINE_CHARS_MAX,
}

/** Omits malformed records, because the dialect is a guess and the text may end anywhere. */
export function parseSample(text: string, dialect: Dialect, recordsMax: number): string[][] {
  return parseAll(text, { ...PARSING, ...dialect, to: recordsMax, skip_records_with_error: true })
}

export async function* parseRecords(
  path: string,
  chunks: AsyncIterable<TextChunk> | Iterable<TextChunk>,
  dialect: Dialect,
  findsQuotedEmpty: boolean,
): AsyncGenerator<{ readonly records: readonly CsvRecord[]; readonly progress: number }> {
  const options = { ...PARSING, ...dialect }
  const records: CsvRecord[] = []
  // The chunks that hold the current record, which starts at the file offset `start`.
  let [unread, start, line] = [[] as Buffer[], 0, 1]
  const onRecord = (cells: string[], { bytes }: { readonly bytes: number }): null => {
    const source = unread.length === 1 ? (unread[0] as Buffer) : Buffer.concat(unread)
    const mayHaveQuotedEmpty = findsQuotedEmpty && cells.includes('')
    const quotedEmpty = mayHaveQuotedEmpty ? findQuotedEmpty(source.subarray(0, bytes - start), options) : []
    const spansLines = cells.some((cell) => cell.includes('\n') || cell.includes('\r'))
    const record = { cells, quotedEmpty, line }
    records.push(spansLines ? { ...record, source: source.toString('utf8', 0, bytes - start) } : record)
    unread = [source.subarray(bytes - start)]
    start = bytes
    line += spansLines ? countLines(cells) : 1
    return null
  }
  const parser = parse({ ...options, on_record: onRecord })
  const outcome = finished(parser.resume()).catch((error: unknown) => error as Error)
  for await (const { text, progress } of chunks) {
    const chunk = Buffer.from(text)
    unread.push(chunk)
    if (await new Promise((resolve) => void parser.write(chunk, resolve))) break
    yield { records: records.splice(0), progress }
  }
  parser.end()
  const error = await outcome
  yield { records, progress: 1 }
  if (error === undefined) return
  if (!(error instanceof CsvError)) throw error
  const isOpenQuote = error.code === 'CSV_QUOTE_NOT_CLOSED' || error.code === 'CSV_MAX_RECORD_SIZE'
  throw invalidInput(
    `${path}, line ${line}: ${isOpenQuote ? 'a quote is not closed within 128 MiB' : error.message}`,
    isOpenQuote ? QUOTES_HINT : undefined,
  )
}

export function countLines(cells: readonly string[]): number {
  return cells.reduce((sum, cell) => sum + countLineFeeds(cell), 1)
}

/** Whether a stray quote seems to have joined several rows of `width` cells into this record. */
export function mergesRows({ cells, source }: CsvRecord, { delimiter }: Dialect, width: number): boolean {
  if (source === undefined) return false
  if (cells.some((cell) => /[\r\n]/.test(cell) && !source.includes(`"${cell.replaceAll('"', '""')}"`)))
    return true
  // The quoting is valid, but two stray quotes can pair up. Each line is then a complete row.
  const lines = source
    .split(/[\r\n]+/)
    .filter(Boolean)
    .map((line) => line.split(delimiter))
  if (width < 2 || lines.some(({ length }) => length !== width)) return false
  // An indented line, or a space after a delimiter that the first line lacks, belongs to a text.
  const isPadded = lines[0]?.[1]?.startsWith(' ')
  if (lines.slice(1).every(([key, next]) => key === '' || (!isPadded && next?.startsWith(' ')))) return false
  // Commas and semicolons are common in prose, so such lines must also start with a key.
  return !',;'.includes(delimiter) || lines.every(([key = '']) => /^[^\s"]{0,40}\d$/.test(key))
}

/** Only `cast` learns whether a cell was quoted. It is slow, so it runs only on the records that need it. */
function findQuotedEmpty(record: Buffer, options: Options): number[] {
  const positions: number[] = []
  if (!record.includes('""')) return positions
  parseAll(record, {
    ...options,
    cast: (cell, { quoting, index }) => {
      if (quoting && cell === '') positions.push(index)
      return cell
    },
  })
  return positions
}

export function isBlank(cells: readonly string[]): boolean {
  return cells.every((cell) => cell.trim() === '')
}

/** Excel's `sep=;` line. */
export function isDelimiterLine(cells: readonly string[]): boolean {
  return /^sep=.?$/.test(cells.join('').trim())
}
