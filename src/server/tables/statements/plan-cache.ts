/**
 * Caches the plans of reads, as a database caches prepared statements. A plan belongs to one version of one collection, and a
 * change to the collection replaces its object, so no entry is ever stale. A plan carries no authorization.
 */

import type { Collection } from '../../../state/tables/catalog/collections.ts'

const PLANS_PER_COLLECTION_MAX = 256
/** The cache is emptied after this many insertions, which bounds its memory for any number of collections. */
const INSERTIONS_MAX = 32_768
const KEY_CHARS_MAX = 1_024

/** Plans by collection and key. A caller passes a null key for a plan that must not be cached. */
export class PlanCache<Plan> {
  #plans = new WeakMap<Collection, Map<string, Plan>>()
  #insertions = 0

  get(collection: Collection, key: string | null): Plan | undefined {
    return key === null ? undefined : this.#plans.get(collection)?.get(key)
  }

  /** Caches `plan` and returns it. */
  set(collection: Collection, key: string | null, plan: Plan): Plan {
    if (key === null || key.length > KEY_CHARS_MAX) return plan
    if (++this.#insertions % INSERTIONS_MAX === 0) this.#plans = new WeakMap()
    const plans = this.#plans.get(collection) ?? new Map<string, Plan>()
    if (plans.size === PLANS_PER_COLLECTION_MAX) plans.clear()
    this.#plans.set(collection, plans.set(key, plan))
    return plan
  }
}
