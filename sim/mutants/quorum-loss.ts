/** Bugs in the recovery from quorum loss, with the tests that detect them. */
import { edit, type Mutant } from './mutant.ts'

const PLANS = 'src/server/placement/quorum-loss/plan-quorum-recovery.test.ts'
const SCHEMAS = 'sim/quorum-loss/schema-loss.test.ts'
const SCENARIOS = 'sim/quorum-loss/loss-scenarios.test.ts'

export const QUORUM_LOSS_MUTANTS: readonly Mutant[] = [
  {
    name: 'survivor-chosen-by-id',
    source: 'the group continues from a replica that lacks entries of another live one',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/server/placement/quorum-loss/choose-survivor.ts',
        '        compareLogs(right, left) ||\n',
        '',
      ),
    ],
  },
  {
    name: 'survivor-lacks-a-commit',
    source: 'a live replica has applied entries that the survivor then replaces',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/server/placement/quorum-loss/choose-survivor.ts',
        'replicas.every(({ commit }) => holds(candidate, commit))',
        'candidate === newest',
      ),
    ],
  },
  {
    name: 'silent-member-ignored',
    source: 'a node that may have newer entries is fenced without being named',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/server/placement/quorum-loss/plan-quorum-recovery.ts',
        'if (!lostNodes.includes(nodeId) && !hasAnswered)',
        'if (false)',
      ),
    ],
  },
  {
    name: 'fence-misses-unknown-nodes',
    source: 'a node that only the lost control group has admitted is not fenced',
    isDirectedOnly: true,
    edits: [
      edit('src/server/placement/quorum-loss/plan-quorum-recovery.ts', '(isControlLost ? ID_GAP : 0)', '0'),
    ],
  },
  {
    name: 'survivor-moves-away',
    source: 'the source of a replica move deletes the only copy of the group',
    isDirectedOnly: true,
    edits: [
      edit('src/state/cluster/quorum-recovery.ts', 'next = keepSurvivor(next, group, replica)', 'continue'),
    ],
  },
  {
    name: 'fenced-hello-accepted',
    source: 'a lost node that returns leads a survivor again',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/replica/transport/transport.ts',
        'if (isFenced(this.#fence, from)) return',
        'if (false) return',
      ),
    ],
  },
  {
    name: 'fence-forgotten-at-restart',
    source: 'a survivor that restarts during the recovery accepts the lost nodes',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/server/placement/quorum-loss/fence-keeper.ts',
        'this.#stored = stored ?? NO_FENCE',
        'this.#stored = NO_FENCE',
      ),
    ],
  },
  {
    name: 'connect-uses-a-lost-node',
    source: 'a handle reads the old state from nodes that have returned',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/library/remote/remote-host.ts',
        'if (this.#lostNodes.includes(state.node)) throw',
        'if (false) throw',
      ),
    ],
  },
  {
    name: 'two-recoveries-share-an-attempt',
    source: 'two coordinators force groups under the same attempt number',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/server/placement/quorum-loss/quorum-recovery-agent.ts',
        'fence.attempt <= node.fence.current.attempt',
        'fence.attempt < node.fence.current.attempt',
      ),
    ],
  },
  {
    name: 'recovered-group-reuses-revisions',
    source: 'a check with the revision of a lost write succeeds',
    isDirectedOnly: true,
    edits: [edit('src/state/keys/slots/recover-group.ts', 'if (revision > lastRevision)', 'if (false)')],
  },
  {
    name: 'recovered-catalog-reuses-ids',
    source: 'a new table inherits the rows of one whose creation was lost',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/server/placement/quorum-loss/quorum-recovery-coordinator.ts',
        "[command, { kind: 'skipIds' }]",
        '[command]',
      ),
    ],
  },
  {
    name: 'recovered-source-keeps-moved-slots',
    source: 'two groups serve the same slots',
    isDirectedOnly: true,
    edits: [
      edit('src/state/keys/slots/recover-group.ts', "if (disowned.length === 0) return 'ok'", "return 'ok'"),
    ],
  },
  {
    name: 'recovered-target-keeps-its-epoch',
    source: 'the target takes over without the records that it has lost',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/state/keys/slots/recover-group.ts',
        'if (progress) writeProgress',
        'if (false) writeProgress',
      ),
    ],
  },
  {
    name: 'restore-job-outlives-a-recovery',
    source: 'the job publishes a table without the rows that the group has lost',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/server/placement/quorum-loss/quorum-recovery-coordinator.ts',
        'await cancelTableCopies(this.#node, this.#tables)',
        '[]',
      ),
    ],
  },
  {
    name: 'recovery-ignores-row-marks',
    source: 'a table loses the values of a dropped field, and keeps a constraint that its rows violate',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/server/placement/quorum-loss/table-conflicts.ts',
        '(mark) => !hasReached(shard, mark)',
        '() => false',
      ),
    ],
  },
  {
    name: 'recovery-ignores-late-drops',
    source: 'a table loses the values of a dropped field whose copies in another table are lost',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/server/placement/quorum-loss/table-conflicts.ts',
        'shard.completeUntilMs < mark.timeMs',
        'false',
      ),
    ],
  },
  {
    name: 'recovery-ignores-unmarked-changes',
    source: 'the same for the changes of release 0.11',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/server/placement/quorum-loss/table-conflicts.ts',
        '...(await findUnmarkedChanges(table, shard, catalogMs))',
        '...[]',
      ),
    ],
  },
  {
    name: 'recovery-ignores-newer-rows',
    source: 'a table serves rows under a definition that they have outlived',
    isDirectedOnly: true,
    edits: [
      edit('src/server/placement/quorum-loss/table-conflicts.ts', 'return isNewer ?', 'return false ?'),
    ],
  },
  {
    name: 'recovery-without-padding',
    source: 'a replica with a corrupt log never votes again in an idle group',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/server/placement/quorum-loss/quorum-recovery-coordinator.ts',
        'Math.min(goal - last.index, PADDING_MAX)',
        '0',
      ),
    ],
  },
  {
    name: 'history-outlives-a-recovery',
    source: 'backups and the archive continue across two pasts of a group',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/server/backup/service/backup-history-owner.ts',
        'if (recovery > recordedRecovery) {',
        'if (false) {',
      ),
    ],
  },
  {
    name: 'claim-outlives-a-recovery',
    source: 'a running backup stores the recovered state in the former history',
    isDirectedOnly: true,
    edits: [
      edit(
        'src/server/backup/service/backup-history-owner.ts',
        'if (this.hasRecoveredSince(claim))',
        'if (false)',
      ),
    ],
  },
]

export const QUORUM_LOSS_TESTS = {
  'survivor-chosen-by-id': { file: PLANS, title: 'only the groups without a quorum are recovered' },
  'survivor-lacks-a-commit': {
    file: PLANS,
    title: 'a survivor has every entry that a live replica has committed',
  },
  'silent-member-ignored': { file: PLANS, title: 'every member must answer or be named' },
  'fence-misses-unknown-nodes': {
    file: PLANS,
    title: 'the fence covers the nodes that a lost control group may have admitted',
  },
  'survivor-moves-away': { file: PLANS, title: 'a survivor that was moving away keeps its replica' },
  'fenced-hello-accepted': {
    file: SCENARIOS,
    title: 'a fenced node cannot reach a survivor that has not been forced yet',
  },
  'fence-forgotten-at-restart': {
    file: SCENARIOS,
    title: 'a fenced node cannot reach a survivor that has not been forced yet',
  },
  'connect-uses-a-lost-node': { file: SCENARIOS, title: 'returning nodes form a quorum' },
  'two-recoveries-share-an-attempt': { file: SCENARIOS, title: 'two recoveries at once' },
  'recovered-group-reuses-revisions': { file: SCENARIOS, title: 'a lagging survivor reuses no revision' },
  'recovered-catalog-reuses-ids': { file: SCENARIOS, title: 'a catalog that is behind the data groups' },
  'recovered-source-keeps-moved-slots': {
    file: SCENARIOS,
    title: 'a source that missed the handover of its slots gives them up',
  },
  'recovered-target-keeps-its-epoch': {
    file: 'src/state/keys/slots/moves.test.ts',
    title: 'takes over no slots until the source has compared them again',
  },
  'restore-job-outlives-a-recovery': { file: SCENARIOS, title: 'a restore job whose rows a survivor lacks' },
  'recovery-ignores-row-marks': {
    file: SCHEMAS,
    title: 'that lacks the writes on which a change relies',
  },
  'recovery-ignores-late-drops': {
    file: SCHEMAS,
    title: 'that lacks the writes on which a change relies',
  },
  'recovery-ignores-unmarked-changes': {
    file: SCHEMAS,
    title: 'a survivor that has missed changes without marks',
  },
  'recovery-ignores-newer-rows': {
    file: SCHEMAS,
    title: 'a catalog that has missed changes which a shard shows',
  },
  'recovery-without-padding': { file: SCENARIOS, title: 'a replica with a corrupt log finishes its repair' },
  'history-outlives-a-recovery': {
    file: SCENARIOS,
    title: 'a survivor that has everything still begins a new backup history',
  },
  'claim-outlives-a-recovery': {
    file: 'src/server/backup/service/backup-history-owner.test.ts',
    title: 'a recovery from quorum loss voids a claim',
  },
} as const
