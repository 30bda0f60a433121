/**
 * The replicated function libraries: one index record, and the source of each library by SHA-1
 * (docs/internals/formats/keyspace.md, "Scripts and functions").
 */
import type { ByteString } from '../../../base/bytes.ts'
import { META_PARTITION } from '../../../base/machine.ts'
import { scriptKey } from '../record-keys.ts'
import { error, OK, type Reply } from '../reply.ts'
import type { KvTransaction } from '../transaction.ts'

export type StoredFunction = {
  readonly name: string
  readonly description: ByteString | null
  readonly flags: readonly string[]
}
export type Library = {
  readonly name: string
  readonly sha: string
  readonly functions: readonly StoredFunction[]
}
export type LoadedLibrary = Library & { readonly source: ByteString }
/** The policy for libraries that are already stored, as in FUNCTION RESTORE. */
export type LoadPolicy = 'append' | 'replace' | 'flush'

const INDEX_KEY = scriptKey('f', '')
const INDEX_BYTES_MAX = 1024 * 1024
const INDEX_FULL = error(`ERR the names and descriptions of all functions exceed ${INDEX_BYTES_MAX} bytes`)

const sourceKey = (sha: ByteString): ByteString => scriptKey('l', sha)

/** Caches the parsed index, because every FCALL reads it and it rarely changes. */
let parsed: { readonly text: ByteString; readonly libraries: readonly Library[] } = {
  text: '[]',
  libraries: [],
}

export function readLibraries(transaction: KvTransaction): readonly Library[] | undefined {
  const text = transaction.get(INDEX_KEY)
  if (text === undefined) return undefined
  if (text === null) return []
  if (text !== parsed.text) parsed = { text, libraries: JSON.parse(text) as Library[] }
  return parsed.libraries
}

export function librarySource(transaction: KvTransaction, sha: ByteString): ByteString | null | undefined {
  return transaction.get(sourceKey(sha))
}

/** Adds all of the libraries or none. */
export function loadLibraries(
  transaction: KvTransaction,
  added: readonly LoadedLibrary[],
  policy: LoadPolicy,
): Reply | undefined {
  const before = readLibraries(transaction)
  if (before === undefined) return undefined
  const isReplaced = ({ name }: Library): boolean =>
    policy === 'replace' && added.some((one) => one.name === name)
  const after = policy === 'flush' ? [] : before.filter((library) => !isReplaced(library))
  const names = new Set(after.flatMap(({ functions }) => functions.map(({ name }) => name.toLowerCase())))
  for (const { name, sha, functions } of added) {
    if (after.some((library) => library.name === name)) return error(`ERR Library '${name}' already exists`)
    for (const stored of functions) {
      if (names.has(stored.name.toLowerCase())) return error(`ERR Function ${stored.name} already exists`)
      names.add(stored.name.toLowerCase())
    }
    after.push({ name, sha, functions })
  }
  if (JSON.stringify(after).length > INDEX_BYTES_MAX) return INDEX_FULL
  replaceIndex(transaction, before, after)
  for (const { sha, source } of added) transaction.write(META_PARTITION, sourceKey(sha), source)
  return OK
}

export function deleteLibrary(transaction: KvTransaction, name: ByteString): Reply | undefined {
  const before = readLibraries(transaction)
  if (before === undefined) return undefined
  const after = before.filter((library) => library.name !== name)
  if (after.length === before.length) return error('ERR Library not found')
  replaceIndex(transaction, before, after)
  return OK
}

function replaceIndex(
  transaction: KvTransaction,
  before: readonly Library[],
  after: readonly Library[],
): void {
  const kept = new Set(after.map(({ sha }) => sha))
  for (const { sha } of before) if (!kept.has(sha)) transaction.write(META_PARTITION, sourceKey(sha), null)
  transaction.write(META_PARTITION, INDEX_KEY, after.length === 0 ? null : JSON.stringify(after))
}
