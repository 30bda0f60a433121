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
      db.collections.create(name, options).catch((error: unknown) => {
        creations.delete(key)
        throw error
      })
    creations.set(key, creation)
    return creation as Promise<TypedCollection<O>>
  }
}
