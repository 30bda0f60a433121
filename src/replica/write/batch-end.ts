/**
 * Returns the end of the batch that starts at `from`, limited by `countMax` and `bytesMax`. A batch holds at least one
 * item, however large.
 */
export function batchEnd(
  items: readonly { readonly bytes: number }[],
  from: number,
  countMax: number,
  bytesMax: number,
): number {
  const last = Math.min(items.length, from + countMax)
  let bytes = 0
  let end = from
  while (end < last) {
    bytes += (items[end] as { readonly bytes: number }).bytes
    if (end > from && bytes > bytesMax) break
    end += 1
  }
  return end
}
