/**
 * Runs the first index lookups of several searches together, so that the index can spread them over threads. Each search
 * then runs as usual and uses the precomputed candidates. The views must not change between the lookups and the searches.
 */
import type { Lookup, Proposal, Proposer } from '../../../collections/view/search-segment.ts'

export type PlannedSearch = {
  /** Searches with the same key have interchangeable proposers. */
  readonly proposerKey: string
  readonly proposer: Proposer
  readonly lookups: readonly Lookup[]
}

type Group = { readonly proposer: Proposer; readonly lookups: [Lookup, ...Lookup[]] }

/**
 * Returns, for each search, a proposer that serves precomputed candidates. Its results equal those of the search's original
 * proposer.
 */
export function lookUpTogether(searches: readonly PlannedSearch[], threads: number): Proposer[] {
  const proposals = new Map<Lookup, Proposal>()
  for (const { proposer, lookups } of groupsOf(searches)) {
    if (lookups.length < 2) continue
    const [{ segment, field, metric, count }] = lookups
    const vectors = lookups.map(({ vector }) => vector)
    const found = proposer.proposeEach?.(segment, field, metric, vectors, count, threads) ?? []
    for (const [at, proposal] of found.entries()) proposals.set(lookups[at] as Lookup, proposal)
  }
  return searches.map(({ proposer, lookups }) => ({
    costOf: proposer.costOf,
    propose: (segment, field, metric, vector, count) => {
      // All query vectors of a search share one buffer, so the byte offset identifies a vector.
      const lookup = lookups.find(
        (one) =>
          one.segment === segment && one.count === count && one.vector.byteOffset === vector.byteOffset,
      )
      return (lookup && proposals.get(lookup)) ?? proposer.propose(segment, field, metric, vector, count)
    },
  }))
}

/** Groups the lookups that can share one index call, which takes several vectors but only one candidate count. */
function groupsOf(searches: readonly PlannedSearch[]): Iterable<Group> {
  const groups = new Map<string, Group>()
  for (const { proposerKey, proposer, lookups } of searches)
    for (const lookup of lookups) {
      const key = `${lookup.segment}/${lookup.field.id}/${lookup.metric}/${lookup.count}/${proposerKey}`
      const group = groups.get(key)
      if (group === undefined) groups.set(key, { proposer, lookups: [lookup] })
      else group.lookups.push(lookup)
    }
  return groups.values()
}
