/** Bugs that show when nodes change their peer addresses. */
import { edit, type Mutant } from './mutant.ts'

export const HOST_MUTANTS: readonly Mutant[] = [
  {
    name: 'moved-peer-not-adopted',
    source: 'ours: nodes that all moved dialled the addresses in the catalog for ever',
    edits: [
      edit(
        'src/replica/transport/transport.ts',
        'callbacks.onHello(hello)\n        this.#learnAddress(hello)',
        'callbacks.onHello(hello)',
      ),
    ],
    extra: 'hosts',
  },
]
