/** Creates an adapter's collections on first use. After a failure, the next use tries again. */
import type { Database, TypedCollection, TypedOptions } from '../connect.ts'

export type CreateOnce = <const O extends TypedOptions>(
  name: string,
  options: O,
) => Promise<TypedCollection<O>>

export function createOnce(db: Database): CreateOnce {
  const creations = new Map<string, Promise<unknown>>()
  return <const O extends TypedOptions>(name: string, options: O) => {
    const key = JSON.stringify([name, options])
    const creation =
      creations.get(key) ??
      create(db, name, options).catch((error: unknown) => {
        creations.delete(key)
        throw error
      })
    creations.set(key, creation)
    return creation as Promise<TypedCollection<O>>
  }
}

/** The node or cluster predates defaults, a value cannot be one, or the user may not alter the collection. */
const DEFAULTS_REFUSED: readonly unknown[] = ['parameterInvalid', 'clusterVersionTooLow', 'permissionDenied']

/** An adapter writes its defaults into new rows itself, so it also works without stored ones. */
async function create({ collections }: Database, name: string, options: TypedOptions): Promise<unknown> {
  const { defaults = {}, ...plain } = options
  try {
    if (Object.keys(defaults).length > 0) return await collections.create(name, options)
  } catch (error) {
    if (!DEFAULTS_REFUSED.includes((error as { code?: unknown }).code)) throw error
  }
  return collections.create(name, plain)
}
