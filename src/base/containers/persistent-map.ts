/** An immutable hash map. An update copies only the buckets that it changes, and shares the others with the original. */

/** With up to about 65,000 keys, copying a bucket costs no more than copying the table of buckets. */
const BUCKET_COUNT = 256

export class PersistentMap<Value> {
  /** Empty until the first change. */
  readonly #buckets: readonly (ReadonlyMap<string, Value> | undefined)[]

  constructor(buckets: readonly (ReadonlyMap<string, Value> | undefined)[] = []) {
    this.#buckets = buckets
  }

  get(key: string): Value | undefined {
    return this.#buckets.length === 0 ? undefined : this.#buckets[bucketOf(key)]?.get(key)
  }

  /** In no particular order. */
  values(): Value[] {
    return this.#buckets.flatMap((bucket) => [...(bucket?.values() ?? [])])
  }

  /** Applies the changes in order. An undefined value deletes its key. */
  with(changes: readonly (readonly [string, Value | undefined])[]): PersistentMap<Value> {
    if (changes.length === 0) return this
    const buckets = Array.from({ length: BUCKET_COUNT }, (_, at) => this.#buckets[at])
    for (const [at, ofBucket] of Map.groupBy(changes, ([key]) => bucketOf(key))) {
      const bucket = new Map(buckets[at])
      for (const [key, value] of ofBucket) {
        if (value === undefined) bucket.delete(key)
        else bucket.set(key, value)
      }
      buckets[at] = bucket
    }
    return new PersistentMap(buckets)
  }
}

function bucketOf(key: string): number {
  let hash = 0
  for (let at = 0; at < key.length; at++) hash = (31 * hash + key.charCodeAt(at)) % BUCKET_COUNT
  return hash
}
