/** Argument checks shared by all object stores. */
import assert from 'node:assert/strict'
import { type StorageError, storageError } from '../../base/errors/errors.ts'
import { assertObjectName, type ByteRange, OBJECT_BYTES_MAX } from '../../env/object-store.ts'

export function assertPut(name: string, bytes: Uint8Array): void {
  assertObjectName(name)
  assert(bytes.length <= OBJECT_BYTES_MAX, `${bytes.length} bytes exceed the limit of one put`)
}

export function assertRange({ offset, length }: ByteRange): void {
  assert(Number.isSafeInteger(offset) && offset >= 0, `invalid offset: ${offset}`)
  assert(
    Number.isSafeInteger(length) && length >= 0 && length <= OBJECT_BYTES_MAX,
    `invalid range length: ${length}`,
  )
}

/** The error for a `get` without a range when the object is too large. */
export function refuseWhole(location: string, name: string, sizeBytes: number): StorageError {
  return storageError('valueOutOfRange', {
    message: `${name} in ${location} has ${sizeBytes} bytes, which exceeds the limit of one read (${OBJECT_BYTES_MAX})`,
    hint: 'Read it in ranges.',
    context: { store: location, object: name, sizeBytes },
  })
}
