/** Bugs of a program that meets the state of a later release. This one had both. */
import { edit, type Mutant } from './mutant.ts'

const BUGS: readonly Mutant[] = [
  {
    name: 'newer-engine-opened',
    source: 'ours: a program that was set back answers from what its successor wrote',
    edits: [
      edit(
        'src/replica/group-host.ts',
        '    if (applied !== null) this.#requireVersion(found.group, applied.machineVersion)\n',
        '',
      ),
    ],
  },
  {
    name: 'newer-snapshot-installed',
    source: 'ours: only entries of the log are asked for their version',
    edits: [
      edit(
        'src/replica/snapshot/snapshot-receiver.ts',
        '        this.#dependencies.requireVersion(sent.machineVersion)\n',
        '',
      ),
    ],
  },
]

export const UPGRADE_MUTANTS: readonly Mutant[] = BUGS.map((bug) => ({ ...bug, extra: 'upgrades' }))
