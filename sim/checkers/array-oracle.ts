/** Checks an array after concurrent operations, each of which appends a unique item or removes an initial one. */

export type ArrayWrite = {
  readonly operation: 'append' | 'remove'
  readonly item: number
  readonly outcome: 'done' | 'refused' | 'unknown'
}

/** Null if every acknowledged write took effect once, and no refused write did. */
export function arrayViolation(
  initial: readonly number[],
  writes: readonly ArrayWrite[],
  after: readonly number[],
): string | null {
  if (new Set(after).size < after.length) return 'an item was appended twice'
  for (const item of new Set([...initial, ...after, ...writes.map((write) => write.item)])) {
    const outcomes = writes.filter((write) => write.item === item).map(({ outcome }) => outcome)
    const hasChanged = initial.includes(item) !== after.includes(item)
    if (!hasChanged && outcomes.includes('done')) return `the write of item ${item} was lost`
    if (hasChanged && outcomes.every((outcome) => outcome === 'refused'))
      return `item ${item} changed without a write`
  }
  return null
}
