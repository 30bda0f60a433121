/** Chooses the reader of a file by its content, then by its name, and loads only that reader. */
import { StorageError } from '../../../base/errors/errors.ts'
import { invalidInput } from '../source.ts'
import type { FileReader, RowBlock, TextOptions } from './reader.ts'
import { readMagic, readText } from './text-chunks.ts'

export type Format = 'parquet' | 'arrow' | 'jsonl' | 'csv'
export type ReadOptions = TextOptions & { readonly format?: Format }

export const DATA_FILE_NAME = /\.(parquet|arrows?|feather|ipc|(jsonl|ndjson|csv|tsv)(\.gz)?)$/i

/** Whatever a reader throws is reported as invalid input, with the name of the file. */
export async function openFile(path: string, options: ReadOptions): Promise<FileReader> {
  const fail = (error: unknown): never => {
    if (error instanceof StorageError || (error as NodeJS.ErrnoException).syscall !== undefined) throw error
    throw invalidInput(`cannot read ${path}: ${(error as Error).message}`, 'Check that the file is complete.')
  }
  const reader = await openReader(path, options).catch(fail)
  async function* blocks(skip: number): AsyncGenerator<RowBlock> {
    try {
      yield* reader.blocks(skip)
    } catch (error) {
      fail(error)
    }
  }
  return { ...reader, blocks }
}

export function placeOf(path: string, { values }: Pick<FileReader, 'values'>, line: number): string {
  return `${path}, ${values === 'typed' ? 'row' : 'line'} ${line}`
}

async function openReader(path: string, options: ReadOptions): Promise<FileReader> {
  switch (options.format ?? (await detectFormat(path, options))) {
    case 'parquet':
      return (await import('./parquet.ts')).openParquet(path)
    case 'arrow':
      return (await import('./arrow.ts')).openArrow(path)
    case 'jsonl':
      return (await import('./json-lines.ts')).openJsonLines(path, options)
    case 'csv':
      return (await import('./csv.ts')).openCsv(path, options)
  }
}

async function detectFormat(path: string, { encoding }: TextOptions): Promise<Format> {
  const magic = await readMagic(path)
  if (magic.startsWith('PAR1') || /\.parquet$/i.test(path)) return 'parquet'
  if (/^(ARROW1|\xff{4})/.test(magic) || /\.(arrows?|feather)$/i.test(path)) return 'arrow'
  if (magic.startsWith('PK\x03\x04') || magic.startsWith('\xd0\xcf\x11\xe0'))
    throw invalidInput(
      `${path} is a workbook or a ZIP archive`,
      'Save the sheet as CSV, or extract the archive.',
    )
  if (/\.[ct]sv(\.gz)?$/i.test(path)) return 'csv'
  if (/\.(jsonl?|ndjson)(\.gz)?$/i.test(path)) return 'jsonl'
  for await (const { text } of readText(path, encoding)) return /^\s*[[{]/.test(text) ? 'jsonl' : 'csv'
  return 'csv'
}
