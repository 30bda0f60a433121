/**
 * The libraries behind Jieba, the stemmers and the stop lists. Loading them is I/O, so each thread that analyzes text
 * injects its loaders. A library is loaded when a text first needs it, never to validate a definition.
 *
 * Failure model: a failed load is a `LanguageLibraryError` and is retried at the next use. There is no fallback, which
 * would give this replica other terms than its peers.
 */
import assert from 'node:assert/strict'

export type LanguageLibraries = {
  readonly jieba: {
    /** The words, which cover the text. */
    cut(text: string, usesHmm: boolean): readonly string[]
    /** Each word of `cut`, preceded by the dictionary words of two and then of three characters inside it. */
    cutForSearch(text: string, usesHmm: boolean): readonly string[]
  }
  /** Converts traditional characters to simplified ones. */
  readonly simplifyChinese: (text: string) => string
  readonly stemmers: ReadonlyMap<string, (word: string) => string>
  readonly stopLists: ReadonlyMap<string, ReadonlySet<string>>
}
export type LibraryName = keyof LanguageLibraries
export type LanguageLoaders = { readonly [Name in LibraryName]: () => LanguageLibraries[Name] }

export class LanguageLibraryError extends Error {
  override readonly name = 'LanguageLibraryError'
}

let loaders: LanguageLoaders | undefined
const loaded = new Map<LibraryName, unknown>()

export function setLanguageLoaders(given: LanguageLoaders): void {
  if (given !== loaders) loaded.clear()
  loaders = given
}

export function languageLibrary<Name extends LibraryName>(name: Name): LanguageLibraries[Name] {
  if (!loaded.has(name)) loaded.set(name, load(name))
  return loaded.get(name) as LanguageLibraries[Name]
}

function load(name: LibraryName): unknown {
  assert(loaders !== undefined, 'this thread has no language loaders')
  try {
    return loaders[name]()
  } catch (cause) {
    const [reason] = String(cause).split('\n')
    throw new LanguageLibraryError(
      `the node failed to load the analyzer library '${name}' (${reason}); if this persists, reinstall Holdfast with its optional dependencies and restart the node`,
      { cause },
    )
  }
}
