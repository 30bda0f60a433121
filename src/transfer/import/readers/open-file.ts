/** Chooses the reader of a file by its content, then by its name, and loads only that reader. */
import { StorageError } from '../../../base/errors/errors.ts'
import { invalidInput } from '../source.ts'
import type { ColumnUses, FileReader, RowBlock, TextOptions } from './reader.ts'
import { readMagic, readText } from './text-chunks.ts'

export type Format = 'parquet' | 'arrow' | 'jsonl' | 'json' | 'csv' | 'npy'
export type ReadOptions = TextOptions & { readonly format?: Format }

export const DATA_FILE_NAME = /\.(parquet|arrows?|feather|ipc|(jsonl|ndjson|csv|tsv)(\.gz|\.zst)?)$/i

/** Opens a reader for the file. Any error from the reader is reported as invalid input, with the name of the file. */
export async function openFile(path: string, options: ReadOptions): Promise<FileReader> {
  const fail = (error: unknown): never => {
    const { code, syscall } = error as NodeJS.ErrnoException
    if (error instanceof StorageError || syscall !== undefined || code === 'ERR_MODULE_NOT_FOUND') throw error
    throw invalidInput(`cannot read ${path}: ${(error as Error).message}`, 'Check that the file is complete.')
  }
  const reader = await openReader(path, options).catch(fail)
  async function* blocks(skip: number, useOf?: ColumnUses): AsyncGenerator<RowBlock> {
    try {
      yield* reader.blocks(skip, useOf)
    } catch (error) {
      fail(error)
    }
  }
  return { ...reader, blocks }
}

export function placeOf(path: string, { values, countsRows }: FileReader, line: number): string {
  return `${path}, ${values === 'typed' || countsRows === true ? 'row' : 'line'} ${line}`
}

async function openReader(path: string, options: ReadOptions): Promise<FileReader> {
  switch (options.format ?? (await detectFormat(path, options))) {
    case 'parquet':
      return (await import('./parquet.ts')).openParquet(path)
    case 'arrow':
      return (await import('./arrow.ts')).openArrow(path)
    case 'npy':
      return (await import('./npy.ts')).openNpy(path)
    case 'json':
    case 'jsonl':
      return (await import('./json.ts')).openJson(path, options)
    case 'csv':
      return (await import('./csv.ts')).openCsv(path, options)
  }
}

async function detectFormat(path: string, options: TextOptions): Promise<Format> {
  const magic = await readMagic(path)
  if (magic.startsWith('PAR1') || /\.parquet$/i.test(path)) return 'parquet'
  if (/^(ARROW1|\xff{4})/.test(magic) || /\.(arrows?|feather)$/i.test(path)) return 'arrow'
  if (magic.startsWith('\x93NUMPY')) return 'npy'
  if (/^BZh\d1AY&|^\xfd7zXZ/.test(magic))
    throw invalidInput(`${path} is compressed with bzip2 or xz`, 'Decompress it, or use gzip or Zstandard.')
  if (magic.startsWith('PK\x03\x04') || magic.startsWith('\xd0\xcf\x11\xe0'))
    throw invalidInput(
      `${path} is a workbook or a ZIP archive`,
      'Save the sheet as CSV, or extract the archive.',
    )
  if (/\.[ct]sv(\.gz|\.zst)?$/i.test(path)) return 'csv'
  if (/\.(jsonl?|ndjson)(\.gz|\.zst)?$/i.test(path)) return 'jsonl'
  for await (const { text } of readText(path, options)) return /^\s*[[{]/.test(text) ? 'jsonl' : 'csv'
  return 'csv'
}
