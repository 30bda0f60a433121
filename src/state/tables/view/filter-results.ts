/** The cached filter results of one segment, and the uses of the filters that have none yet. */
import type { FilterResult } from '../filter/evaluate-filter.ts'
import type { Filter } from '../filter/plan.ts'

/** The maximum number of cached results. Each takes one bit per row. */
const RESULTS_MAX = 64
/** The maximum number of uses of a filter without caching. After that, it is evaluated on all rows and the result is cached. */
const UNCACHED_USES_MAX = 8

export class FilterResults {
  /** The keys are weak, so that the cache does not retain the possibly large plan of a filter that is used once. */
  #results = new WeakMap<Filter, FilterResult>()
  #count = 0
  #uncachedUses = new WeakMap<Filter, number>()

  get(filter: Filter): FilterResult | undefined {
    return this.#results.get(filter)
  }

  set(filter: Filter, result: FilterResult): void {
    if (!this.#results.has(filter) && ++this.#count > RESULTS_MAX) {
      this.#results = new WeakMap()
      this.#uncachedUses = new WeakMap()
      this.#count = 1
    }
    this.#results.set(filter, result)
  }

  /** Whether the filter's result is cached, or the filter has been used often enough to cache it. */
  isRepeated(filter: Filter): boolean {
    return this.#results.has(filter) || (this.#uncachedUses.get(filter) ?? 0) >= UNCACHED_USES_MAX
  }

  /** Records a use of `filter` whose result is not cached. */
  countUse(filter: Filter): void {
    this.#uncachedUses.set(filter, (this.#uncachedUses.get(filter) ?? 0) + 1)
  }
}
