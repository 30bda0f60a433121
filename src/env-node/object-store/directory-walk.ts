/**
 * Lists the files under a directory in the byte order of their full names. A plain walk would differ: `a-b`
 * sorts before `a/b`, so a directory is sorted as if its name ended with `/`.
 */
import type { Dirent } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { retryWhileBusy } from '../files/busy-files.ts'

/** Valid parts of object names. Other files in the directory are ignored. */
const OBJECT_NAME_PART = /^[A-Za-z0-9._=-]+$/

/**
 * Yields the names that start with `prefix` and follow `after`. Files deleted during the walk may be omitted.
 */
export async function* walkFiles(directory: string, prefix: string, after: string): AsyncGenerator<string> {
  yield* walkFolder(directory, '', prefix, after)
}

export async function foldersIn(directory: string, folder: string): Promise<readonly string[]> {
  const keys = await readKeys(directory, folder)
  return keys
    .filter((key) => key.endsWith('/'))
    .map((key) => key.slice(folder.length, -1))
    .sort()
}

async function* walkFolder(
  directory: string,
  folder: string,
  prefix: string,
  after: string,
): AsyncGenerator<string> {
  const keys = (await readKeys(directory, folder)).filter((key) =>
    key.endsWith('/')
      ? mayHold(key, prefix) && (key > after || after.startsWith(key))
      : key > after && key.startsWith(prefix),
  )
  for (const key of keys.sort()) {
    if (key.endsWith('/')) yield* walkFolder(directory, key, prefix, after)
    else yield key
  }
}

function mayHold(folder: string, prefix: string): boolean {
  return folder.startsWith(prefix) || prefix.startsWith(folder)
}

async function readKeys(directory: string, folder: string): Promise<readonly string[]> {
  const entries = await readFolder(join(directory, folder), folder === '')
  return entries
    .filter((entry) => OBJECT_NAME_PART.test(entry.name) && (entry.isFile() || entry.isDirectory()))
    .map((entry) => `${folder}${entry.name}${entry.isDirectory() ? '/' : ''}`)
}

async function readFolder(path: string, isTop: boolean): Promise<readonly Dirent[]> {
  try {
    return await retryWhileBusy(() => readdir(path, { withFileTypes: true }))
  } catch (error) {
    if (!isTop && (error as { code?: unknown }).code === 'ENOENT') return []
    throw error
  }
}
