/** Bugs in linearizable reads: replies that miss entries committed before the read began. */
import { edit, type Mutant } from './mutant.ts'

export const READ_MUTANTS: readonly Mutant[] = [
  {
    name: 'read-index-without-commit-in-term',
    source: 'etcd#7331, tikv#6340, redisraft#22',
    edits: [
      edit(
        'src/raft/read-index.ts',
        'if (hasCommittedInTerm(core)) startRead(core, read)',
        'if (true) startRead(core, read)',
      ),
      edit(
        'src/raft/read-index.ts',
        "assert(core.role === 'leader' && hasCommittedInTerm(core))",
        "assert(core.role === 'leader')",
      ),
    ],
  },
  {
    name: 'read-without-asking-a-quorum',
    source: 'etcd#20418: a leader serves reads without confirming its leadership',
    edits: [edit('src/raft/read-index.ts', 'if (formsQuorumWith(core, read.from)) {', 'if (true) {')],
  },
  {
    name: 'read-confirmed-by-repairing-follower',
    source: 'a replica that may have lost a vote counts towards no quorum',
    edits: [edit('src/raft/read-index.ts', ' && core.matchOf(id) > 0', '')],
    isDirectedOnly: true,
  },
  {
    name: 'immediate-read-where-others-vote',
    source: 'etcd#20418, on the path that reads without a heartbeat round',
    edits: [
      edit(
        'src/raft/read-index.ts',
        "core.role === 'leader' && isSoleVoter(core.memberships.current, core.id) && hasCommittedInTerm(core)",
        "core.role === 'leader' && hasCommittedInTerm(core)",
      ),
    ],
  },
  {
    name: 'read-index-answers-what-is-applied',
    source: 'tikv#9239: the latest read request is confirmed, but an older one is answered',
    edits: [
      edit(
        'src/raft/read-index.ts',
        'core.readQueue.push(read, core.commit, core.round + 1)',
        'core.readQueue.push(read, core.applied, core.round + 1)',
      ),
    ],
  },
  {
    name: 'read-joins-a-round-under-way',
    source: 'Raft thesis 6.4: the heartbeat round must begin after the read was requested',
    edits: [
      edit(
        'src/raft/read-index.ts',
        'core.readQueue.push(read, core.commit, core.round + 1)',
        'core.readQueue.push(read, core.commit, Math.max(1, core.round))',
      ),
    ],
  },
  {
    name: 'read-contexts-used-twice',
    source: 'etcd-io/raft#397: a response meant for an earlier incarnation',
    edits: [
      edit(
        'src/raft/core.ts',
        'Math.floor(options.random() * FIRST_BATCH_RANGE) * BATCHES_PER_INCARNATION,',
        '0 * FIRST_BATCH_RANGE * BATCHES_PER_INCARNATION,',
      ),
    ],
  },
  {
    name: 'reads-outlive-the-leadership',
    source: "tikv#8034: a leader's right to serve reads ends with its term",
    edits: [
      edit(
        'src/raft/roles.ts',
        "  if (core.role === 'leader' || core.leader !== leader) dropReads(core)\n",
        '  if (core.term < 0) dropReads(core)\n',
      ),
    ],
  },
]
