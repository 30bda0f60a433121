/** Bugs in the consistent cuts of backups, restore points and snapshots. */
import { type Edit, edit, type Mutant } from './mutant.ts'

const FROZEN_GROUPS = 'src/server/backup/freeze/frozen-groups.ts'
const COLLECT_ROUND = 'src/server/backup/archive/collect-round.ts'

function bug(name: string, source: string, ...edits: readonly Edit[]): Mutant {
  return { name: `cuts-${name}`, source, edits }
}

export const CUT_MUTANTS: readonly Mutant[] = [
  bug(
    'groups-frozen-in-turn',
    'a backup captures all groups at one cut',
    edit(FROZEN_GROUPS, 'await cuts.pause([CONTROL_GROUP, ...dataGroups], retries)', 'null'),
    edit(
      FROZEN_GROUPS,
      'await Promise.allSettled(dataGroups.map(capture))',
      '[]; for (const group of dataGroups.toReversed()) await capture(group)',
    ),
    edit(FROZEN_GROUPS, 'isCut(states, paused)', 'true'),
  ),
  bug(
    'archive-not-paused',
    'a restore point is one cut',
    edit(COLLECT_ROUND, 'await pause([CONTROL_GROUP, ...dataGroups])', 'null'),
    // Without a bound on the skew, a time between restore points would kill this mutant instead.
    edit(COLLECT_ROUND, 'paused?.skewMs ?? 0', '1_000'),
    edit(COLLECT_ROUND, 'paused?.includes(group, one.last)', 'true'),
  ),
  bug(
    'clock-skew-ignored',
    "timestamps of different leaders do not order their groups' writes",
    edit('src/server/backup/restore/replay-plan.ts', 'latestSafeTimeMs(stamped, atMs, skewMs)', 'atMs'),
  ),
  bug(
    'shards-pinned-independently',
    'a snapshot pins all shards at one cut',
    edit('src/server/backup/snapshots/snapshot-api.ts', 'shardCount === 1 ||', 'true ||'),
  ),
]
