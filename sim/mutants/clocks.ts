/** Bugs that show when one clock is wrong by days or years. */
import { edit, type Mutant } from './mutant.ts'

const CLOCK = 'src/replica/transport/cluster-clock.ts'

const BUGS: readonly Mutant[] = [
  {
    name: 'own-clock-believed',
    source: 'ours: a leader stamps next year, and everything with a time to live is gone',
    edits: [edit(CLOCK, 'return this.#corrected(this.#own.wallMs())', 'return this.#own.wallMs()')],
  },
  {
    name: 'fastest-clock-believed',
    source:
      'Lamport clocks and hybrid logical clocks without a largest offset: all follow the one that is ahead',
    edits: [
      edit(CLOCK, 'lows[middle - 1] ??', 'lows.at(-1) ??'),
      edit(CLOCK, 'highs[middle] as', 'highs.at(-1) as'),
    ],
  },
]

export const CLOCK_MUTANTS: readonly Mutant[] = BUGS.map((bug) => ({ ...bug, extra: 'leaps' }))
