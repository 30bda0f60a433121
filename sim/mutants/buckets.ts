/** Bugs in the ownership and migration of buckets. */
import { edit, type Mutant } from './mutant.ts'

function bug(name: string, source: string, ...change: Parameters<typeof edit>): Mutant {
  return { name: `buckets-${name}`, source, edits: [edit(...change)] }
}

export const BUCKET_MUTANTS: readonly Mutant[] = [
  bug(
    'served-after-move',
    'a group that lists its buckets rejects all others',
    'src/state/keys/slots/scope.ts',
    'if (!listsBuckets(ranges)) serves.fill',
    'serves.fill',
  ),
  bug(
    'changes-not-sent',
    'the writes during the copy of a bucket reach its new group',
    'src/server/placement/moves/slot-mover.ts',
    'slot !== null && slot >= first',
    'slot !== null && !isBucketSlot(slot) && slot >= first',
  ),
]
