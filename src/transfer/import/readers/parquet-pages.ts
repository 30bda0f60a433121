/**
 * Reads one Parquet column chunk page by page with hyparquet's decoders. Its own readers decode a whole row group at once, and
 * writers put up to a million rows in one.
 */
import type { FileHandle } from 'node:fs/promises'
import { crc32 } from 'node:zlib'
import type { ColumnMetaData, DecodedArray } from 'hyparquet'
import { parquetHeader, readPage } from 'hyparquet/src/column.js'
import { convert } from 'hyparquet/src/convert.js'
import { getMaxDefinitionLevel } from 'hyparquet/src/schema.js'
import { scaledDecimal } from './numbers.ts'
import { readView } from './typed-values.ts'

export type ColumnDecoder = Parameters<typeof readPage>[2]

/** Consecutive rows of a leaf column. A flat column has no levels, and a value or null for every row. */
export type LeafRows = {
  readonly skipped: 0
  readonly data: DecodedArray[]
  readonly definitionLevels: Uint8Array
  readonly repetitionLevels: Uint8Array
}

type Page = {
  readonly data: DecodedArray
  readonly definitions: ArrayLike<number>
  readonly repetitions: ArrayLike<number>
  readonly length: number
}

/** The read sizes to try for a page header, in order. Headers hold statistics, whose size the format does not limit. */
const HEADER_BYTES = [4 * 1024, 16 * 1024 * 1024]
const NO_LEVELS = new Uint8Array(0)

export class LeafCursor {
  readonly #pages: AsyncIterator<Page, undefined>
  readonly #definitionMax: number
  #page: Page | undefined
  #level = 0
  #value = 0

  constructor(file: FileHandle, chunk: ColumnMetaData, decoder: ColumnDecoder) {
    this.#pages = readPages(file, chunk, decoder)
    this.#definitionMax = getMaxDefinitionLevel(decoder.schemaPath)
  }

  /** Reads the next `count` rows. A row may continue on the next page, so it is complete only when the next row starts. */
  async take(count: number): Promise<LeafRows> {
    const data: DecodedArray[] = []
    const definitions: Uint8Array[] = []
    const repetitions: Uint8Array[] = []
    let rows = 0
    for (;;) {
      if (this.#page === undefined || this.#level === this.#page.length) {
        this.#page = (await this.#pages.next()).value
        this.#level = 0
        this.#value = 0
      }
      const page = this.#page
      if (page === undefined) break
      const [level, value] = [this.#level, this.#value]
      rows += this.#advance(page, count - rows)
      data.push(sliceOf(page.data, value, this.#value))
      definitions.push(sliceOf(page.definitions as Uint8Array, level, this.#level))
      repetitions.push(sliceOf(page.repetitions as Uint8Array, level, this.#level))
      if (this.#level < page.length) break
    }
    if (rows < count) throw new Error('a column has fewer rows than its row group')
    return { skipped: 0, data, definitionLevels: join(definitions), repetitionLevels: join(repetitions) }
  }

  /** Advances past `count` rows, or to the end of the page. Returns the number of rows that start in the skipped range. */
  #advance({ definitions, repetitions, length, data }: Page, count: number): number {
    const start = this.#level
    let level = start
    let rows = 0
    if (repetitions.length === 0) {
      rows = Math.min(count, length - level)
      level += rows
    } else {
      for (; level < length; level++) {
        if (repetitions[level] !== 0) continue
        if (rows === count) break
        rows++
      }
    }
    this.#level = level
    if (data.length === length) this.#value = level
    else for (let at = start; at < level; at++) if (definitions[at] === this.#definitionMax) this.#value++
    return rows
  }
}

async function* readPages(
  file: FileHandle,
  chunk: ColumnMetaData,
  given: ColumnDecoder,
): AsyncGenerator<Page, undefined> {
  const [decoder, finish] = withExactDecimals(given)
  let position = Number(chunk.dictionary_page_offset || chunk.data_page_offset)
  const end = position + Number(chunk.total_compressed_size)
  let dictionary: DecodedArray | undefined
  while (position < end) {
    const { header, bytes } = await readHeader(file, position, end)
    const view = await readView(file, position + bytes, Math.min(header.compressed_page_size, end - position))
    if (header.crc !== undefined && crc32(view) !== header.crc >>> 0)
      throw new Error(
        `column '${chunk.path_in_schema[0]}': the page at byte ${position} does not match its checksum`,
      )
    position += bytes + header.compressed_page_size
    const page = readPage({ view, offset: 0 }, header, decoder, dictionary, 0)
    const { data = [], definitionLevels = NO_LEVELS, repetitionLevels = NO_LEVELS } = page
    const length = Math.max(definitionLevels.length, repetitionLevels.length, data.length)
    if (header.type === 'DICTIONARY_PAGE') dictionary = convert(data, decoder)
    else yield { data: finish(data), definitions: definitionLevels, repetitions: repetitionLevels, length }
  }
}

async function readHeader(
  file: FileHandle,
  position: number,
  end: number,
): Promise<{ readonly header: ReturnType<typeof parquetHeader>; readonly bytes: number }> {
  let cause: unknown
  for (const size of HEADER_BYTES) {
    const reader = { view: await readView(file, position, Math.min(size, end - position)), offset: 0 }
    try {
      const header = parquetHeader(reader)
      if (reader.offset < size && header.compressed_page_size >= 0) return { header, bytes: reader.offset }
    } catch (error) {
      cause = error
    }
  }
  throw new Error(`the page header at byte ${position} is corrupt`, { cause })
}

/** hyparquet would round a decimal to a double, so it decodes only the unscaled integers. */
function withExactDecimals(decoder: ColumnDecoder): [ColumnDecoder, (data: DecodedArray) => DecodedArray] {
  const { converted_type, logical_type, ...element } = decoder.element
  if (converted_type !== 'DECIMAL' && logical_type?.type !== 'DECIMAL') return [decoder, (data) => data]
  const scale = (logical_type?.type === 'DECIMAL' ? logical_type.scale : element.scale) ?? 0
  const unscaled = (value: number | bigint | Uint8Array): bigint =>
    value instanceof Uint8Array
      ? BigInt.asIntN(
          8 * value.length,
          value.reduce((sum, byte) => (sum << 8n) | BigInt(byte), 0n),
        )
      : BigInt(value)
  const toDecimals = (data: DecodedArray): DecodedArray =>
    Array.from(data as ArrayLike<bigint | null>, (value) =>
      value === null ? null : scaledDecimal(unscaled(value), scale),
    )
  return [{ ...decoder, element }, toDecimals]
}

function sliceOf<Values extends DecodedArray>(values: Values, start: number, end: number): Values {
  return (Array.isArray(values) ? values.slice(start, end) : values.subarray(start, end)) as Values
}

function join(parts: readonly Uint8Array[]): Uint8Array {
  const joined = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0))
  let at = 0
  for (const part of parts) {
    joined.set(part, at)
    at += part.length
  }
  return joined
}
