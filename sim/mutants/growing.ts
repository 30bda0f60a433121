/** Bugs in adding and removing nodes and groups. */
import { edit, type Mutant } from './mutant.ts'

const GROUP_RECONCILER = 'src/server/control/group-reconciler.ts'

export const GROWING_MUTANTS: readonly Mutant[] = [
  {
    name: 'group-made-by-everybody',
    source: 'eRaft: each server of a new group bootstraps it independently',
    edits: [edit(GROUP_RECONCILER, 'if (founding?.by === self && ', 'if (founding !== null && ')],
  },
  {
    name: 'node-forgotten-while-it-votes',
    source: 'etcd #5957 and others: a member removed from the list before it is out of the quorum',
    edits: [
      edit(
        GROUP_RECONCILER,
        '!membershipPending && !hasPart(membership, id, node.replicaId)',
        'membership !== null || hasPart(membership, id, node.replicaId) || membershipPending',
      ),
    ],
  },
  {
    name: 'slots-stay-in-a-removed-group',
    source: 'MIT 6.824: shards orphaned by Leave',
    edits: [
      edit(
        'src/state/cluster/placement.ts',
        'return isDone ? catalog : level(',
        'return isDone || catalog.moves.length === 0 ? catalog : level(',
      ),
    ],
  },
  {
    name: 'replica-dropped-by-an-old-catalog',
    source: 'Jepsen RethinkDB 2.2.3: a delayed configuration deletes the Raft state of an active replica',
    edits: [edit('src/state/cluster/groups.ts', ' && group < nextGroup && ', ' && nextGroup > 0 && ')],
  },
]
