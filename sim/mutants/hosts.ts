/** Bugs that show when nodes change their peer addresses. */
import { edit, type Mutant } from './mutant.ts'

export const HOST_MUTANTS: readonly Mutant[] = [
  {
    name: 'moved-peer-not-adopted',
    source: 'Holdfast: after all nodes moved, they kept dialling the old addresses in the catalog',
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
