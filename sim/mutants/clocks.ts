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

export const CLOCK_MUTANTS: readonly Mutant[] = BUGS.map((bug) => ({ ...bug, extra: 'leaps' }))
