/** Computes where a key is stored, and caches the result for the keys of scripts. */
import type { ByteString } from '../../base/bytes.ts'
import type { Context } from '../../base/machine.ts'
import { keyRecordKey } from './record-keys.ts'
import { hashKey, slotOf } from './slot.ts'

export type KeyPlace = { readonly slot: number; readonly database: number; readonly recordKey: ByteString }

/** The caller of a command may supply a cache, which never affects the result. */
export type KvContext = Context & { readonly keyPlaces?: KeyPlaceCache }

const PLACES_MAX = 512
const KEY_BYTES_MAX = 256

export function placeOf(key: ByteString, database: number): KeyPlace {
  const slot = slotOf(key)
  return { slot, database, recordKey: keyRecordKey(slot, hashKey(key), key, database) }
}

/** Scripts use the same few keys repeatedly, and V8 must flatten and hash a new record key before any map can look it up. */
export class KeyPlaceCache {
  #places = new Map<ByteString, KeyPlace>()

  placeOf(key: ByteString, database: number): KeyPlace {
    if (key.length > KEY_BYTES_MAX) return placeOf(key, database)
    const known = this.#places.get(key)
    if (known?.database === database) return known
    const place = placeOf(key, database)
    if (this.#places.size >= PLACES_MAX) this.#places = new Map()
    this.#places.set(key, place)
    return place
  }
}
