/**
 * Finds the header among the first records of a CSV file. A wrong choice loses rows: `Stock,,` may be a title, or a header
 * with unnamed columns. Lines are therefore skipped only on strong evidence for the titles or for the header below them, or
 * on weak evidence for both. A header that resembles the rows is reported as doubtful.
 */
import { isBlank, isDelimiterLine } from './csv-records.ts'

type Cells = readonly string[]

export type HeaderGuess = {
  /** The number of records before the header. */
  readonly at: number
  /** `titles`: the lines above the header may belong to the table. `data`: the header may be a row; `weak`: it probably is not. */
  readonly doubt: 'titles' | 'data' | 'weak' | null
}

/** A possible header, with the non-blank records around it. */
type Split = {
  readonly titles: readonly Cells[]
  readonly header: Cells
  readonly rows: readonly Cells[]
  /** Whether a blank line separates the titles from the header. */
  readonly isSetOff: boolean
}

const [NONE, WEAK, STRONG] = [0, 1, 2]
const TITLE_RECORDS_MAX = 30
const KEY_NAME = /^(\w*_id|id|pk|编号)$/i
const COMMON_NAME =
  /^(\w*_id|id|pk|text|title|name|content|body|description|question|answer|label|url|vector|embedding|编号|标题|内容|名称|问题|答案|タイトル|本文|제목|내용|название|текст)$/i
const VALUE = /^([[{]\s*[-\d"'[\]{}]|[+-]?\.?\d[-\d.,:/ TZe+]*$|(true|false)$)/i
const LITERAL = /^(true|false|null|none|nan|n\/?a)$/i
const MISSING = /^(null|none|nan|n\/?a|-)$/i
const YEAR = /^(19|20)\d\d$/
/** Several words, or as much in a script without spaces. */
const PHRASE = /\s|[\u0e00-\u0eff\u3040-\u9fff].{4}/
/** Three words, or as much in a script without spaces. Column names often have two. */
const HEADING = /\S\s+\S+\s+\S|[\u3040-\u9fff].{4}|[\u0e00-\u0eff].{14}/
const HAS_YEAR = /\b(19|20)\d\d\b/
/** A label and its value, such as `Printed: today`. */
const LABEL = /^[^:：]+(:\s|：).*[^:：]$/
const IDENTIFIER = /^[^\s\d]{1,8}\d+$/
/** Names above this many numbers, with no exception, are unlikely to be values of their columns. */
const TYPED_CELLS_MIN = 6
const SENTENCE = /^(\S+\s+){4}|\s\S+[.!?]$|[。！？]$/

/** Null if every record is blank. */
export function guessHeader(
  untrimmed: readonly Cells[],
  isFieldName?: (column: string) => boolean,
): HeaderGuess | null {
  const records = untrimmed.map((cells) => (isDelimiterLine(cells) ? [] : cells.map((cell) => cell.trim())))
  const first = records.findIndex((cells) => !isBlank(cells))
  if (first < 0) return null
  const accept = (at: number): HeaderGuess => ({
    at,
    doubt: rowDoubt(records[at] as Cells, rowsBelow(records, at)),
  })
  const width = tableWidth(records)
  const full = records.findIndex((cells) => nameCount(cells) >= width)
  const namesFields = (cells: Cells): boolean =>
    !isBlank(cells) && cells.every((cell) => cell === '' || isFieldName?.(cell) === true)
  if (full >= 0 && records.findIndex(namesFields) === full) return { at: full, doubt: null }
  const wide = records.findIndex((cells) => cells.length >= width && 2 * nameCount(cells) > width)
  const candidates = [full, wide]
    .filter((at) => at > first)
    .map((at) => ({ at, evidence: evidenceAt(fromEarlierHeader(records, at, width), at, untrimmed) }))
  const best = candidates.find(({ evidence }) => evidence > NONE)
  if (best !== undefined) return best.evidence >= STRONG ? accept(best.at) : { at: best.at, doubt: 'titles' }
  const top = records[first] as Cells
  return wide <= first || nameCount(top) > 1 || hasCommonName(top)
    ? accept(first)
    : { at: wide, doubt: 'titles' }
}

/** The number of columns that hold a value in records of the most common length. Titles, which have one cell, do not vote. */
function tableWidth(records: readonly Cells[]): number {
  const split = records.filter((cells) => cells.length > 1 && !isBlank(cells))
  const groups = [...Map.groupBy(split, ({ length }) => length).values()]
  const usual = groups.toSorted((left, right) => left.length - right.length).at(-1)
  return usual?.[0]?.filter((_, at) => usual.some((cells) => cells[at] !== '')).length ?? 1
}

/** An empty first cell counts if it is the only one, because the index column of a data frame has no name. */
function nameCount(cells: Cells): number {
  const count = cells.filter((cell) => cell !== '').length
  return count > 0 && cells.lastIndexOf('') === 0 ? count + 1 : count
}

function hasCommonName(cells: Cells): boolean {
  return cells.some((cell) => COMMON_NAME.test(cell))
}

function rowsBelow(records: readonly Cells[], at: number): Cells[] {
  const header = records[at]?.join()
  return records.slice(at + 1).filter((cells) => !isBlank(cells) && cells.join() !== header)
}

/** Blanks the titles above an earlier possible header, because they are no evidence that it is a title too. */
function fromEarlierHeader(records: readonly Cells[], at: number, width: number): Cells[] {
  const earlier = records
    .slice(0, at)
    .filter((cells) => cells.length >= width && !isBlank(cells) && !isRemark(cells))
  const start = records.indexOf(earlier.find((cells) => nameCount(cells) > 1) ?? earlier[0] ?? [])
  return records.map((cells, position) => (position < start ? [] : cells))
}

/** The combined evidence that the record is the header and that the records above it are titles. */
function evidenceAt(records: readonly Cells[], at: number, untrimmed: readonly Cells[]): number {
  const [header, rows] = [records[at] as Cells, rowsBelow(records, at)]
  const titles = records.slice(0, at).filter((cells) => !isBlank(cells))
  const isSetOff = isBlank(records[at - 1] as Cells) && !isBlank(records[at + 1] ?? [])
  const [split, top] = [{ titles, header, rows, isSetOff }, titles[0] as Cells]
  if (header.some((name, column) => isData(name, columnOf(rows, column)))) return NONE
  if (titles.filter((cells) => !isRemark(cells)).length > TITLE_RECORDS_MAX) return NONE
  const isTopNamed = top.filter(Boolean).every((cell) => COMMON_NAME.test(cell))
  const isNamed = hasHeaderNames(header, rows)
  if (isNamed && nameCount(top) === 1) return STRONG
  if (!mayBeHeader(split)) return NONE
  if (isNamed && !isTopNamed) return STRONG
  // A line that names most of the columns is the header.
  if (top.length >= header.length && 2 * nameCount(top) > top.length && !isSetOff && !isRemark(top))
    return NONE
  const [forTitles, forHeader] = [titleEvidence(split), headerEvidence(split)]
  // One column of prose may contain the delimiter in every row.
  if (isSplitProse(untrimmed[at] as Cells) && !namesValues(header, rows) && forTitles < STRONG) return NONE
  // A first line such as `text,` is a likely header, but `Title` above a wider table is not.
  if (isTopNamed && !isSetOff)
    return top.length === 1 && forHeader === STRONG ? STRONG : Math.min(WEAK, forTitles + forHeader)
  const isProseTitle =
    top.length > 1 && top.length < header.length && isSplitProse(untrimmed[records.indexOf(top)] as Cells)
  if (isProseTitle && titles.length === 1) return STRONG
  // A row may leave a used column empty; a header rarely does.
  const isComplete = header.every(
    (name, column) => name !== '' || column === 0 || isBlank(columnOf(rows, column)),
  )
  return (isComplete && !isTopNamed ? forTitles : Math.min(WEAK, forTitles)) + forHeader
}

/** Whether the record starts with a key column or a data frame's index, or has several common names. One may be a value. */
function hasHeaderNames(header: Cells, rows: readonly Cells[]): boolean {
  const common = header.filter((cell) => COMMON_NAME.test(cell)).map((cell) => cell.toLowerCase())
  const hasKey = KEY_NAME.test(header[0] as string) && namesValues(header.slice(0, 1), rows)
  const hasIndex = header[0] === '' && rows.length > 1 && rows.every(([cell], at) => cell === String(at))
  return new Set(common).size > 1 || hasKey || hasIndex
}

function mayBeHeader({ titles: [top = []], header, rows, isSetOff }: Split): boolean {
  const names = header.filter(Boolean)
  if (new Set(names).size < names.length || rowDoubt(header, rows) !== null) return false
  if (header.some((name, at) => isCategory(name, columnOf(rows, at)))) return false
  // Columns that a header leaves unnamed hold occasional notes, whereas the table below a title is filled.
  const mayBeSparse =
    nameCount(top) === 1 ||
    top.length < header.length ||
    isRemark(top) ||
    (isSetOff && !namesValues(top, rows) && namesValues(header, rows))
  const width = header.findLastIndex(Boolean) + 1
  return isMost(
    rows,
    (cells) =>
      cells.length >= width &&
      isBlank(cells.slice(header.length)) &&
      (mayBeSparse || nameCount(cells) > nameCount(top)),
  )
}

function titleEvidence({ titles, header, rows, isSetOff }: Split): number {
  const top = titles[0] as Cells
  const isDated =
    titles.some((cells) => HAS_YEAR.test(onlyCell(cells))) && !rows.some(([cell = '']) => HAS_YEAR.test(cell))
  const text = onlyCell(top)
  // "Name of product" and a survey's question are column names.
  const isHeading =
    text !== '' && (isDated || (HEADING.test(text) && !isQuestion(text) && !/\bname\b/i.test(text)))
  // Blank lines also separate groups of rows.
  const isPreamble = rows.length > titles.length && rows.every((cells) => nameCount(cells) > nameCount(top))
  if (titles.every(isRemark) || (isSetOff && (titles.length === 1 || isHeading || isPreamble))) return STRONG
  // The values of a single column do not end with a delimiter.
  if (top.length === 1 && titles.length === 1 && isMost(rows, (cells) => cells.at(-1) === '')) return STRONG
  const isShort = top.length === 1 || (top.length < header.length && titles.length === 1)
  return isShort || isHeading || isSetOff || titles.some(isRemark) ? WEAK : NONE
}

function headerEvidence({ titles: [top = [], ...others], header, rows }: Split): number {
  // A number above the name suggests that the name is an exception in a column of numbers.
  const typed = header
    .map((name, at) =>
      at > 0 && others.some((cells) => cells.length === header.length && VALUE.test(cells[at] as string))
        ? []
        : typedCells(name, columnOf(rows, at)),
    )
    .filter(({ length }) => length > 0)
  // If the first line names the only column of numbers, it is as good a header.
  const columnsMin = nameCount(top) > 1 && top.length >= header.length && namesValues(top, rows) ? 2 : 1
  if (typed.length >= columnsMin && typed.flat().length >= TYPED_CELLS_MIN) return STRONG
  return hasCommonName(header) || namesValues(header, rows) || namesProse(header, rows) ? WEAK : NONE
}

/** The non-empty cells of the column if all are numbers, dates, arrays or identifiers, and the name is not. */
function typedCells(name: string, column: Cells): Cells {
  const cells = column.filter((cell) => cell !== '' && !MISSING.test(cell))
  const isName = /\p{L}/u.test(name) && !VALUE.test(name) && !LITERAL.test(name)
  return isName &&
    [VALUE, IDENTIFIER].some((form) => !form.test(name) && cells.every((cell) => form.test(cell)))
    ? cells
    : []
}

function namesValues(header: Cells, rows: readonly Cells[]): boolean {
  return (
    contrastsWithRows(header, rows) ||
    header.some((name, at) => typedCells(name, columnOf(rows, at)).length > 0)
  )
}

/** Empty unless exactly one cell has a value. */
function onlyCell(cells: Cells): string {
  const [text = '', ...others] = cells.filter(Boolean)
  return others.length === 0 ? text : ''
}

/** Whether the record is a comment or a label with its value. `#name,size,` is a header. */
function isRemark(cells: Cells): boolean {
  const [text = ''] = cells
  return (
    /^#./.test(onlyCell(cells)) ||
    LABEL.test(onlyCell(cells)) ||
    (/[:：]$/.test(text) && LABEL.test(cells.join(' ').trim()))
  )
}

function isQuestion(cell: string): boolean {
  return /[?？]$/.test(cell)
}

/** Whether a space follows every delimiter, as in `Smith, Jane`. */
function isSplitProse(untrimmed: Cells): boolean {
  return untrimmed.slice(1).every((cell) => cell.startsWith(' '))
}

function columnOf(rows: readonly Cells[], at: number): string[] {
  return rows.map((cells) => cells[at] ?? '')
}

function isMost<Item>(items: readonly Item[], test: (item: Item) => boolean): boolean {
  return 2 * items.filter(test).length > items.length
}

function isWord(name: string): boolean {
  return /^\D*\p{L}\D*$/u.test(name.slice(0, 256)) && !LITERAL.test(name)
}

/** Whether one word stands above a column of sentences, or a question above a column of answers. */
function namesProse(header: Cells, rows: readonly Cells[]): boolean {
  return header.some((name, at) =>
    isQuestion(name)
      ? !columnOf(rows, at).some(isQuestion)
      : isWord(name) && !PHRASE.test(name) && isMost(columnOf(rows, at), (cell) => SENTENCE.test(cell)),
  )
}

/** Whether the cell is one of a few values that repeat in its column. A list of words may contain its own name once. */
function isCategory(cell: string, column: Cells): boolean {
  const count = cell === '' ? 0 : column.filter((other) => other === cell).length
  return count > 1 || (count === 1 && 3 * new Set(column).size <= 2 * (column.length + 1))
}

/** Whether a word stands above a column of numbers, dates, arrays or identifiers such as `d17`. */
function contrastsWithRows(header: Cells, rows: readonly Cells[]): boolean {
  return header.some(
    (name, at) =>
      isWord(name) && isMost(columnOf(rows, at), (cell) => VALUE.test(cell) || IDENTIFIER.test(cell)),
  )
}

/** Whether the cell has the same form as the cells below it. A year above other numbers is a name. */
function isData(cell: string, column: Cells): boolean {
  if (YEAR.test(cell)) return isMost(column, (other) => YEAR.test(other))
  if (/^([[{]|[+-]?[\d.,]+$)/.test(cell) && VALUE.test(cell)) return true
  const shapeOf = (text: string): string => text.replace(/[\da-f]{4,}|\d+/gi, '0')
  return /\d/.test(cell) && isMost(column, (other) => shapeOf(other) === shapeOf(cell))
}

function rowDoubt(header: Cells, rows: readonly Cells[]): HeaderGuess['doubt'] {
  // pandas numbers unnamed columns from 0.
  const isNumbered = header.length > 1 && header.filter(Boolean).every((name, at) => name === String(at))
  const isNamed = hasCommonName(header) && !isData(header[0] as string, columnOf(rows, 0))
  if (isNumbered || isNamed || contrastsWithRows(header, rows)) return null
  const count = (test: (cell: string, column: Cells) => boolean): number =>
    header.filter((cell, at) => test(cell, columnOf(rows, at))).length
  const alike = (form: RegExp): number =>
    count((cell, column) => form.test(cell) && isMost(column, (other) => form.test(other)))
  if (count(isData) > 0 || (!namesProse(header, rows) && alike(SENTENCE) > 0)) return 'data'
  if (count(isCategory) === 0) return null
  // A column may be named after one of its values, as `Active` is, but rarely all columns of a table.
  if (header.length > 1 && count(isCategory) === header.length) return 'data'
  const phrases = alike(/^\p{Ll}+ |( \S+){2}/u)
  return phrases > 0 && 2 * (count(isCategory) + phrases) > header.length ? 'data' : 'weak'
}
