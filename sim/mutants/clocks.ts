/** Bugs that show when one clock is wrong by days or years. */
import { edit, type Mutant } from './mutant.ts'

const CLOCK = 'src/replica/transport/cluster-clock.ts'

const BUGS: readonly Mutant[] = [
  {
    name: 'own-clock-believed',
    source: "Holdfast: a leader stamps entries with next year's time, and every key with a TTL expires",
    edits: [edit(CLOCK, 'return this.#corrected(this.#own.wallMs())', 'return this.#own.wallMs()')],
  },
  {
    name: 'fastest-clock-believed',
    source:
      'Lamport and hybrid logical clocks without a maximum offset: every node follows the fastest clock',
    edits: [
      edit(CLOCK, 'lows[middle - 1] ??', 'lows.at(-1) ??'),
      edit(CLOCK, 'highs[middle] as', 'highs.at(-1) as'),
    ],
  },
]

const SOLE_NODE_BUGS: readonly Mutant[] = [
  {
    name: 'logical-time-stalls',
    source: 'Holdfast: after a clock is set back, no TTL or delay ends until it catches up',
    edits: [
      edit(
        'src/replica/transport/logical-clock.ts',
        'this.decidesOffset() ? offsetMs :',
        'false ? offsetMs :',
      ),
    ],
  },
  {
    name: 'clock-correction-counts-as-elapsed',
    source: 'Correcting a clock that was behind must not expire keys',
    edits: [edit('src/replica/transport/logical-clock.ts', 'this.#offsetMs -= correctedMs', '')],
  },
  {
    name: 'clock-offset-lost-at-restart',
    source: 'Durations must elapse while a node with a clock offset is down',
    edits: [edit('src/server/control/clock-recorder.ts', 'start(catalog?.clock,', 'start(undefined,')],
  },
  {
    name: 'restore-ignores-clock-offset',
    source:
      'Holdfast: a restore into a node whose clock was once ahead succeeds, and all its rows have expired',
    edits: [edit('src/server/backup/snapshots/restore-jobs.ts', 'ageShiftSeconds(job, source)', '0')],
  },
  {
    name: 'archive-ignores-clock-jump',
    source: 'Holdfast: a restore reports its time as reached, but lacks every write since a jump',
    edits: [
      edit('src/server/backup/archive/archive-writer.ts', 'followsClockJump ? null : previous', 'previous'),
    ],
  },
]

export const CLOCK_MUTANTS: readonly Mutant[] = [
  ...BUGS.map((bug): Mutant => ({ ...bug, extra: 'leaps' })),
  ...SOLE_NODE_BUGS.map((bug) => ({ ...bug, isDirectedOnly: true })),
]
