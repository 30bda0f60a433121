/**
 * What keeps a replica from using its engine, told from mistakes of the program
 * (docs/internals/design/0009-storage-trouble.md).
 */
import { type StorageError, storageError, toStorageError } from '../base/errors/errors.ts'
import { EngineFault } from '../env/engine.ts'

/**
 * `refused`: the engine takes no writes, or gives no answers; opened again it may.
 * `damaged`: it has bytes that are not those that were written.
 * `diverged`: a majority agrees on another state.
 */
export type TroubleKind = 'refused' | 'damaged' | 'diverged'

export type Trouble = { readonly kind: TroubleKind; readonly error: StorageError }

const GRAVITY: Readonly<Record<TroubleKind, number>> = { refused: 0, damaged: 1, diverged: 2 }

export function isWorse(trouble: Trouble, than: Trouble): boolean {
  return GRAVITY[trouble.kind] > GRAVITY[than.kind]
}

/** Null: `error` is no engine's, so that a new beginning would meet it again. */
export function engineTrouble(what: string, error: unknown): Trouble | null {
  if (!(error instanceof EngineFault)) return null
  const context = { path: error.path }
  const message = `${what}: ${error.message}`
  if (error.kind === 'corruption')
    return { kind: 'damaged', error: storageError('engineDamaged', { message, context, cause: error }) }
  const known = toStorageError(error, { context, otherwise: 'diskFault' })
  return { kind: 'refused', error: storageError(known.name, { message, context, cause: error }) }
}

export function divergence(reason: string): Trouble {
  return { kind: 'diverged', error: storageError('replicaDiverged', { message: reason }) }
}
