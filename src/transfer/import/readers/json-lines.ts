/** Reads JSON Lines: one object per line. Blank lines are ignored. */
import { invalidInput } from '../source.ts'
import { parseMembers } from './json-parser.ts'
import type { ColumnUses, Decoding, FileRow, RowBlock } from './reader.ts'
import { LINE_CHARS_MAX, readText } from './text-chunks.ts'

export async function* readJsonLines(
  path: string,
  decoding: Decoding,
  skip: number,
  useOf: ColumnUses | undefined,
): AsyncGenerator<RowBlock> {
  let rest = ''
  let mayEndLine = false
  let line = 0
  let count = 0
  const parseRow = createRowParser(useOf)
  const parseLines = (texts: readonly string[]): FileRow[] => {
    const rows: FileRow[] = []
    for (const raw of texts) {
      line++
      // This also removes the byte order marks of concatenated files.
      const text = raw.trim()
      if (text !== '' && count++ >= skip) rows.push(parseRow(text, line))
    }
    return rows
  }
  for await (const { text, progress } of readText(path, decoding)) {
    const joined = rest + text
    // Searching a long line again for each of its chunks would take quadratic time.
    const texts = mayEndLine || /[\r\n]/.test(text) ? splitLines(joined) : [joined]
    if (text !== '') mayEndLine = text.endsWith('\r')
    rest = texts.pop() as string
    yield { rows: parseLines(texts), progress }
    if (rest.length > LINE_CHARS_MAX)
      throw invalidInput(
        `${path}, line ${line + 1}: the line is longer than 128 MiB`,
        'Write one object per line.',
      )
  }
  yield { rows: parseLines([rest]), progress: 1 }
}

function splitLines(text: string): string[] {
  return text.includes('\r') ? text.split(/\r*\n|\r(?!\r*$)/) : text.split('\n')
}

/** The parser keeps the last value of a duplicate key, as `JSON.parse` does, and reports the key in the row's `repeated`. */
export function createRowParser(useOf: ColumnUses | undefined): (text: string, line: number) => FileRow {
  let previous: readonly string[] = []
  return (text, line) => {
    let members: ReturnType<typeof parseMembers>
    try {
      members = parseMembers(text, useOf)
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error
      return { line, names: previous, values: [], problem: `invalid JSON: ${error.message}` }
    }
    if (members === null)
      return { line, names: previous, values: [], problem: 'the row is not a JSON object' }
    const { names, values } = members
    if (names.length === previous.length && names.every((name, at) => name === previous[at]))
      return { line, names: previous, values }
    const distinct = new Map(names.map((name, at) => [name, values[at]]))
    previous = [...distinct.keys()]
    const row = { line, names: previous, values: [...distinct.values()] }
    if (distinct.size === names.length) return row
    return { ...row, repeated: names.find((name, at) => name !== previous[at]) as string }
  }
}
