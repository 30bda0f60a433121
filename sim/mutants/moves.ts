/** Bugs in slot migration: lost data, slots that two groups serve, and writes that are applied twice. */
import { edit, type Mutant } from './mutant.ts'

export const MOVE_MUTANTS: readonly Mutant[] = [
  {
    name: 'frozen-slots-still-served',
    source: 'Jepsen Dgraph 1.1.1: a tablet that moves loses inserts',
    edits: [
      edit(
        'src/state/keys/slots/scope.ts',
        "  return state === 'serving' || state === 'sending'\n",
        "  return state === 'serving' || state === 'sending' || state === 'frozen'\n",
      ),
    ],
  },
  {
    name: 'sessions-stay-behind',
    source: 'eRaft; MIT 6.824: duplicates after a shard has moved',
    edits: [
      edit(
        'src/state/keys/record-keys.ts',
        'const SESSION_PREFIXES = [SESSION_PREFIX, REPLY_PREFIX] as const',
        'const SESSION_PREFIXES: ByteString[] = []',
      ),
    ],
  },
  {
    name: 'last-changes-not-sent-and-not-missed',
    source: 'Kvrocks #2723 and others: writes at the very end of a migration are lost',
    edits: [
      edit(
        'src/server/placement/moves/slot-mover.ts',
        '    await this.#sendChanges(sender, changed)\n    return this.#takeOver(sender)\n',
        '    return this.#takeOver(sender)\n',
      ),
      edit(
        'src/state/keys/slots/move-slots.ts',
        "  if (differing !== '') return ['differs', differing]\n",
        "  if (differing === 'never') return ['differs', differing]\n",
      ),
    ],
  },
  {
    name: 'source-removes-before-the-target-has-all',
    source: 'slot migration: deletion only after the target is durable',
    edits: [
      edit(
        'src/state/keys/slots/move-slots.ts',
        "{ ...range, state: 'frozen' }",
        "{ ...range, state: 'leaving' }",
      ),
    ],
  },
  {
    name: 'removal-goes-beyond-the-slots',
    needsCluster: true,
    source: 'eRaft: moving shard 0 away deletes every later one',
    edits: [
      edit(
        'src/state/keys/slots/import-records.ts',
        'dataRangesOfSlots(first, last, limit, databases)',
        'dataRangesOfSlots(first, Math.min(last + 3_000, 16_383), limit, databases)',
      ),
    ],
  },
  {
    name: 'refused-command-loses-its-mark',
    source: 'Holdfast: a command runs before its slots move, and again on the new owner',
    edits: [
      edit(
        'src/server/routing/operation.ts',
        '    if (this.isTagged) this.#responder.reply(reply, this.command)\n    else this.#responder.reply(reply)\n',
        '    this.#responder.reply(reply)\n',
      ),
    ],
  },
  {
    name: 'abandoned-move-begins-again',
    source:
      'a move driver that was paused past the end of its move leaves the target expecting the slots indefinitely',
    edits: [
      edit(
        'src/state/keys/slots/move-slots.ts',
        "  if (progress !== null) return progress.state === 'given up' ? Refusal.wrongState : 'ok'\n",
        "  if (progress !== null && progress.state !== 'given up') return 'ok'\n",
      ),
    ],
  },
  {
    name: 'forgotten-move-begins-again',
    source: 'MIT 6.824: a shard with a stale configuration number is accepted',
    edits: [edit('src/state/keys/slots/move-slots.ts', 'if (move < floor || !isFree)', 'if (!isFree)')],
  },
  {
    name: 'move-given-up-after-the-take-over',
    source: 'slot migration: a move that is cancelled too late leaves two owners',
    edits: [
      edit(
        'src/state/keys/slots/move-slots.ts',
        "  if (progress?.state === 'taken') return Refusal.wrongState\n",
        '',
      ),
    ],
  },
  {
    name: 'sessions-of-slots-that-left-are-kept',
    source:
      'MIT 6.824, garbage collection challenge: a group keeps the state of shards that it no longer owns',
    edits: [
      edit('src/state/keys/slots/import-records.ts', ', ...companionRangesOfSlots(first, last, limit)]', ']'),
    ],
  },
]
