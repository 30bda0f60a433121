/** The line about the cluster version in `holdfast status` and `holdfast upgrade`. */
export function renderVersionLine(
  clusterVersion: number,
  newest: number,
  blockers: readonly string[],
): string {
  if (newest <= clusterVersion) return `cluster version ${clusterVersion}\n`
  const state = blockers.length === 0 ? 'pending' : `blocked: ${blockers.join(', ')}`
  return `cluster version ${clusterVersion}; version ${newest} is ${state}\n`
}
