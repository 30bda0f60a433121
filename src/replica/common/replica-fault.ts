/**
 * Classifies the faults that keep a replica from using its engine, as distinct from bugs
 * (docs/internals/design/storage-failures.md).
 */
import { type StorageError, storageError, toStorageError } from '../../base/errors/errors.ts'
import { EngineFault } from '../../env/engine.ts'

/**
 * `refused`: the engine fails reads or writes, and reopening may help. `damaged`: its data is corrupt. `diverged`: a
 * majority agrees on a different state.
 */
export type ReplicaFaultKind = 'refused' | 'damaged' | 'diverged'

export type ReplicaFault = { readonly kind: ReplicaFaultKind; readonly error: StorageError }

const SEVERITY: Readonly<Record<ReplicaFaultKind, number>> = { refused: 0, damaged: 1, diverged: 2 }

export function isWorse(fault: ReplicaFault, than: ReplicaFault): boolean {
  return SEVERITY[fault.kind] > SEVERITY[than.kind]
}

/** Classifies an engine fault. Returns null for any other error, which would recur after recovery. */
export function toReplicaFault(what: string, error: unknown): ReplicaFault | null {
  if (!(error instanceof EngineFault)) return null
  const context = { path: error.path }
  const message = `${what}: ${error.message}`
  if (error.kind === 'corruption')
    return { kind: 'damaged', error: storageError('engineDamaged', { message, context, cause: error }) }
  const known = toStorageError(error, { context, otherwise: 'diskFault' })
  return { kind: 'refused', error: storageError(known.name, { message, context, cause: error }) }
}

export function divergence(reason: string): ReplicaFault {
  return { kind: 'diverged', error: storageError('replicaDiverged', { message: reason }) }
}
