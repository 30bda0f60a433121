/** Bugs in write forwarding through followers: docs/internals/design/writes-through-followers.md. */
import { edit, type Mutant } from './mutant.ts'

const SENT = 'src/replica/write/sent-proposals.ts'
const STREAMS = 'src/replica/write/proposal-streams.ts'
const SENDER = 'src/server/routing/proposal-sender.ts'

export const FORWARDING_MUTANTS: readonly Mutant[] = [
  {
    name: 'place-of-a-stream-taken-twice',
    source: 'Raft thesis 6.3: a request that arrives again is executed again',
    edits: [edit(STREAMS, 'for (let at = newest.next - first; at < count', 'for (let at = 0; at < count')],
  },
  {
    name: 'refusal-taken-for-proof',
    source: 'a leader forgets the commands that it accepted, and reports them as refused',
    edits: [
      edit(
        SENDER,
        "    if (taken.kind === 'refused') return\n",
        "    if (taken.kind === 'refused') {\n      group.sent.onTaken(stream, 1, { kind: 'notCommitted' })\n      return\n    }\n",
      ),
    ],
  },
  {
    name: 'sent-proposal-given-up-in-its-own-term',
    source: 'another entry from the same leader is mistaken for the loss of this one',
    edits: [edit(SENT, '(stream) => stream.term < term', '(stream) => stream.term <= term')],
  },
  {
    name: 'sent-proposal-under-a-snapshot-called-lost',
    source: 'a command covered by a snapshot may have taken effect',
    edits: [
      edit(
        SENT,
        "this.#failStreams((stream) => stream.term <= term, { kind: 'unknown' })",
        "this.#failStreams((stream) => stream.term <= term, { kind: 'notCommitted' })",
      ),
    ],
  },
  {
    name: 'marked-replies-change-places',
    source: 'replies are matched by arrival order',
    edits: [
      edit(
        SENT,
        'for (const { place, sender } of stream.resolveBefore(first + count))\n        own[ordinal + place - first] = sender\n',
        'for (const { place, sender } of stream.resolveBefore(first + count))\n        own[ordinal + count - 1 - (place - first)] = sender\n',
      ),
    ],
  },
]
