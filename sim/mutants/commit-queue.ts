/** Bugs in the commit queue, with at least one for each check of its log entries. A directed test judges each. */
import { type DirectedTest, edit, type Mutant } from './mutant.ts'

const QUEUE = 'src/server/tables/queue'
const COMMAND = `${QUEUE}/round-command.ts`
const CONFIRM = `${QUEUE}/confirm-command.ts`
const COMMITS = 'src/server/tables/commits'
const ENCODED = 'src/api/operations/plan-encoded.ts'
const SHARD = 'src/state/tables/shard/guarded-write.ts'
const ROUND = 'src/state/tables/executor/execute-round.ts'

function testsOf(file: string): (title: string) => DirectedTest {
  return (title) => ({ file, title })
}

const checks = testsOf('sim/regressions/queue/entry-checks.test.ts')
const lostReplies = testsOf('sim/regressions/queue/lost-replies.test.ts')
const bystanders = testsOf('sim/regressions/queue/bystanders.test.ts')
const headers = testsOf('sim/regressions/queue/headers.test.ts')
const protocol = testsOf('sim/regressions/library/transaction-protocol.test.ts')
const receipts = testsOf('sim/regressions/library/commit-receipts.test.ts')
const contention = testsOf('sim/regressions/library/transaction-contention.test.ts')
const chains = testsOf('src/state/tables/shard/chained-write.test.ts')
const rounds = testsOf('src/state/tables/executor/execute-round.test.ts')

/** The title of each test states the rule that the bug breaks. */
const BUGS: Readonly<Record<string, readonly [DirectedTest, ...Parameters<typeof edit>]>> = {
  // Sequences
  'sequence-omitted': [
    protocol('the shard refuses a commit whose reads another queue has changed'),
    COMMAND,
    'guards.unchangedSince = shard.sequence',
    '',
  ],
  'read-shard-unguarded': [
    checks('refused if a table that it has only read has changed'),
    COMMAND,
    '(isWritten || reads !== null)',
    'isWritten',
  ],
  'other-rows-ignored': [
    checks('refused if a table that it has only read has changed'),
    COMMAND,
    "guards.watches = 'all'",
    '',
  ],
  'reads-unconfirmed': [
    checks('a deposed leader does not report that an untagged delete has found no row'),
    CONFIRM,
    ' && !areCurrent.includes(false)',
    '',
  ],
  'chained-sequence-inexact': [
    chains('needs exactly the sequence that it has predicted'),
    SHARD,
    'unchangedSince === next && (follows',
    '(follows',
  ],

  // Round IDs
  'follows-unchecked': [
    checks('the command before it has failed, and another has taken its sequence'),
    SHARD,
    'follows === undefined || follows === lastRound',
    'true',
  ],
  'follows-omitted': [
    checks('the new leader has taken the sequence of the command before it'),
    `${QUEUE}/round.ts`,
    'one.follows = last.id',
    '',
  ],
  'follows-omitted-within-round': [
    checks('the second command of a round is refused'),
    COMMAND,
    'shard.follows = id',
    '',
  ],
  'reader-replaces-round-id': [
    chains('needs the ID of the last round that has written the shard'),
    SHARD,
    'isAppending && guards.round !== undefined',
    'guards.round !== undefined',
  ],

  // Constraint revisions and generated keys
  'frame-revision-unchecked': [
    checks('that was planned before a reference existed is planned again'),
    `${QUEUE}/commit-queue.ts`,
    '!isPlannedFor(this.sources.catalog.known, frame)',
    'false',
  ],
  'command-claims-newer-revision': [
    checks('that was planned before a reference existed is planned again'),
    COMMAND,
    'if (revision > 0) guards.constraintRevision = revision',
    'guards.constraintRevision = revision + 100',
  ],
  'generated-key-shares-command': [
    checks('does not overwrite a key that an earlier frame of its round has chosen'),
    `${QUEUE}/queued-frame.ts`,
    'findOverlap(other.givenKeys, range)',
    'false',
  ],

  // Headers
  'header-unauthorized': [
    headers('the gateway checks the privileges of a header'),
    `${COMMITS}/plan-members.ts`,
    'missingPrivilege(call, catalog, request) !== null',
    'false',
  ],
  'header-reveals-rows': [
    headers('the gateway checks the privileges of a header'),
    `${COMMITS}/resolve-statements.ts`,
    "!isAuthorized(call, 'Query', request, catalog)",
    'false',
  ],
  'header-table-unchecked': [
    headers('on a table that the header omits'),
    ENCODED,
    'header[2 * entry] !== name',
    'false',
  ],
  'header-privilege-unchecked': [
    headers('a privilege which the header omits'),
    ENCODED,
    'header[2 * entry + 1] !== access',
    'false',
  ],
  'header-tenant-unchecked': [headers('a false tenant'), ENCODED, 'shardValues[0] === tenant', 'true'],
  'header-shard-unchecked': [
    headers('a false tenant'),
    ENCODED,
    '!staysIn(plan, shard.number, tenant)',
    'false',
  ],
  'plan-outlives-schema': [
    { file: 'sim/regressions/library/schema-races.test.ts', title: 'while it generates keys' },
    'src/server/tables/statements/replanning.ts',
    'current.schema.revision === planned.schema.revision',
    'true',
  ],

  // Receipts and stored replies
  'shared-receipts-omitted': [
    checks('a retry that shares a command with other frames'),
    COMMAND,
    'guards.requests = [...(guards.requests ?? []), { result, note, ...receipt }]',
    'void receipt',
  ],
  'shared-receipts-unchecked': [
    checks('a retry that shares a command with other frames'),
    SHARD,
    'result !== null || isFenced',
    'isFenced',
  ],
  'retry-joins-original': [
    checks('a retry that shares a command with other frames'),
    `${QUEUE}/queued-frame.ts`,
    'one.id === id',
    'false',
  ],
  'retry-applies-other-shards': [
    checks('does not write a table in which its first attempt found no row'),
    COMMAND,
    'guards.mustBeNew = true',
    'void guards',
  ],
  'first-shard-lacks-receipt': [
    checks('the retry of a frame that has found no row'),
    COMMAND,
    'at === 0 || isWritten',
    'isWritten',
  ],
  'written-shard-lacks-receipt': [
    receipts('replaced and dropped'),
    COMMAND,
    'at === 0 || isWritten',
    'at === 0',
  ],
  'outcomes-unrecorded': [
    protocol('reports the same stale members'),
    COMMAND,
    'guards.note = note',
    'void note',
  ],
  'stored-reply-ignored': [
    checks('the retry of a commit with keys reports its first outcome'),
    COMMAND,
    'receipts[0]?.note !== note',
    'false',
  ],
  'forwarded-write-untagged': [
    lostReplies('the leader dies before it answers'),
    `${COMMITS}/commit-frame.ts`,
    'queues.forwards(first.shard)',
    "queues.forwards(first.shard) && this.#kind !== 'write'",
  ],
  'forwarded-frame-untagged': [
    lostReplies('the leader dies before it answers'),
    `${COMMITS}/commit-frame.ts`,
    'this.#tag === null && queues.forwards(first.shard)',
    'false',
  ],
  'forwarded-receipts-dropped': [
    lostReplies('the leader dies before it answers'),
    `${QUEUE}/commit-queues.ts`,
    'if (answer?.reply !== undefined) return answer.reply',
    'if (answer?.reply !== undefined) return answer.reply\nframe = { ...frame, shards: frame.shards.map((one) => ({ ...one, receipts: [] })) }',
  ],
  'receipt-hides-replies': [
    lostReplies('a commit returns the ID of its job'),
    `${COMMITS}/commit-frame.ts`,
    'deferred.length === 0 ? null',
    'false ? null',
  ],
  'split-unrecorded': [
    lostReplies('applies once if its reply is lost and'),
    `${COMMITS}/commit-frame.ts`,
    'reply = await this.#recordSplit(frame)',
    'void reply',
  ],

  // Key checks
  'key-checks-omitted': [
    protocol('a transaction that reads a key joins no frame'),
    COMMAND,
    "['done', 'rejected'].includes",
    "['rejected'].includes",
  ],
  'rejection-skips-key-checks': [
    checks('a violation that follows from a stale key is not reported'),
    COMMAND,
    "['done', 'rejected'].includes",
    "['done'].includes",
  ],

  // Results
  'results-uncompared': [
    protocol('only a write that changes a result repeats the callback'),
    'src/state/tables/executor/execute.ts',
    'isDigestOf(expected, table, compared, outcome)',
    'true',
  ],
  'pending-rows-ignored': [
    rounds('a round equals its members run one by one'),
    ROUND,
    'shards[at]?.pending ?? []',
    '[]',
  ],
  'earlier-members-ignored': [
    rounds('a round equals its members run one by one'),
    ROUND,
    'this.#unmerged.push(draft)',
    '',
  ],

  // Rollback of a failed member
  'stale-member-writes-rows': [
    rounds('with a failure at every position'),
    ROUND,
    "if (conclusion.kind === 'stale')",
    "if (conclusion.kind === 'stale') drafts.forEach((draft, at) => overlays[at]?.add(draft))\nif (conclusion.kind === 'stale')",
  ],
  'rejected-member-writes-rows': [
    rounds('with a failure at every position'),
    ROUND,
    "if (conclusion.kind === 'rejected') return conclusion",
    "if (conclusion.kind === 'rejected') return drafts.forEach((draft, at) => overlays[at]?.add(draft)), conclusion",
  ],
  'thrown-member-writes-rows': [
    rounds('with a failure at every position'),
    ROUND,
    "member.goal === 'read'",
    'false',
  ],
  'failed-member-runs-commands': [
    checks('leaves no row and runs no command'),
    COMMAND,
    'return commands.filter(({ member }) =>',
    'return commands.filter(({ member }) => true ||',
  ],

  // Holds and bystanders
  'hold-blocks-shard': [contention('delays no other tenant'), ROUND, 'affectsReads(reads, rows)', 'true'],
  'hold-bypassed-early': [
    rounds('ignores a hold only once it has waited'),
    ROUND,
    'leaseMs > waitedMs',
    'waitedMs === 0',
  ],
  'hold-favours-younger': [
    contention('hot rows and hot keys'),
    ROUND,
    'owner - priority.owner) < 0',
    'owner - priority.owner) > 0',
  ],
  'holders-unlimited': [
    { file: `${QUEUE}/holds.test.ts`, title: 'at most 256 transactions have a hold' },
    `${QUEUE}/holds.ts`,
    ' || this.#byOwner.size >= HOLDERS_MAX',
    '',
  ],
  'cancellation-not-forwarded': [
    bystanders('the leader drops a forwarded frame'),
    `${QUEUE}/commit-queues.ts`,
    "signal?.addEventListener('abort', cancel)",
    '',
  ],
  'cancelled-round-continues': [
    bystanders('the leader stops the round of a forwarded frame'),
    `${QUEUE}/round.ts`,
    'signal: context.signal',
    'signal: undefined',
  ],
  'refused-tables-share-command': [
    { file: 'sim/regressions/queue/latency.test.ts', title: 'is not refused with them again' },
    `${QUEUE}/queued-frame.ts`,
    'others.some(isOtherShard)',
    'false',
  ],
  'view-takes-refused-rows': [
    rounds('a view has the rows of the applied records'),
    'src/server/views/proposed-batches.ts',
    'kept.bytes === bytes',
    'kept.bytes.length === bytes.length',
  ],
  'cold-delete-shares-frame': [
    bystanders('a delete by key'),
    `${COMMITS}/commit-frame.ts`,
    'plan.countsByReading === true',
    'false',
  ],
}

export const QUEUE_MUTANTS: readonly Mutant[] = Object.entries(BUGS).map(
  ([name, [{ title }, ...change]]) => ({
    name: `queue-${name}`,
    source: title,
    edits: [edit(...change)],
    isDirectedOnly: true,
  }),
)

export const QUEUE_TESTS: Readonly<Record<string, DirectedTest>> = Object.fromEntries(
  Object.entries(BUGS).map(([name, [test]]) => [`queue-${name}`, test]),
)
