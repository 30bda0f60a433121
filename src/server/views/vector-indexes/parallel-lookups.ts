/**
 * Runs the first index lookups of several searches together, so that the index can spread them over threads. A group
 * of lookups runs when a search first needs one of them. All the searches must read the same snapshots.
 */
import type { Lookup, Proposal, Proposer } from '../../../state/tables/view/search/search-segment.ts'

export type PlannedSearch = {
  /** Searches with the same key have interchangeable proposers. */
  readonly proposerKey: string
  readonly proposer: Proposer
  readonly lookups: readonly Lookup[]
}

/** An index call cannot yield, so this bounds how long it delays other reads. */
const LOOKUPS_PER_THREAD = 4

/** Lookups that share one index call, which takes several vectors but only one candidate count. */
type Group = { readonly vectors: Uint8Array[]; proposals?: readonly Proposal[] }

/** Returns a proposer for each search, with the results of its original one. After an error, a group's lookups run one by one. */
export function lookUpTogether(
  searches: readonly PlannedSearch[],
  threads: number,
  onError: (error: unknown) => void,
): Proposer[] {
  const filling = new Map<string, Group>()
  return searches.map(({ proposerKey, proposer, lookups }) => {
    const pending = new Map<string, { readonly group: Group; readonly at: number }>()
    for (const { segment, field, metric, vector, count } of lookups) {
      const key = `${segment}/${field.id}/${metric}/${count}/${proposerKey}`
      const group = filling.get(key) ?? { vectors: [] }
      pending.set(keyOf(segment, vector, count), { group, at: group.vectors.length })
      if (group.vectors.push(vector) < LOOKUPS_PER_THREAD * threads) filling.set(key, group)
      else filling.delete(key)
    }
    const propose: Proposer['propose'] = (segment, field, metric, vector, count) => {
      const key = keyOf(segment, vector, count)
      const { group, at = 0 } = pending.get(key) ?? {}
      // A long search must not retain the candidates of its finished queries.
      pending.delete(key)
      if (group !== undefined && group.vectors.length > 1)
        try {
          group.proposals ??=
            proposer.proposeEach?.(segment, field, metric, group.vectors, count, threads) ?? []
        } catch (error) {
          group.proposals = []
          onError(error)
        }
      return group?.proposals?.[at] ?? proposer.propose(segment, field, metric, vector, count)
    }
    return { costOf: proposer.costOf, scannerOf: proposer.scannerOf, propose }
  })
}

/** All query vectors of a search share one buffer, so the byte offset identifies a vector. */
function keyOf(segment: number, { byteOffset }: Uint8Array, count: number): string {
  return `${segment}/${count}/${byteOffset}`
}
