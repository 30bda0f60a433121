/** Bugs in rolling upgrades, and in how a node handles state written by a later release. */
import { edit, type Mutant } from './mutant.ts'

const BUGS: readonly Mutant[] = [
  {
    name: 'newer-engine-opened',
    source: 'Holdfast: a downgraded node serves from state that a newer release wrote',
    edits: [
      edit(
        'src/replica/host/open-groups.ts',
        '    if (applied !== null) host.requireVersion(group, applied.machineVersion)\n',
        '',
      ),
    ],
  },
  {
    name: 'newer-snapshot-installed',
    source: 'Holdfast: only log entries have their version checked',
    edits: [
      edit(
        'src/replica/snapshot/snapshot-receiver.ts',
        '    this.#dependencies.requireVersion(sent.machineVersion)\n',
        '',
      ),
    ],
  },
  {
    name: 'version-ignores-unreachable',
    source: 'an unreachable member may still run the previous release',
    edits: [
      edit(
        'src/server/control/upgrade/upgrade-status.ts',
        'supported === null ? clusterVersion :',
        'supported === null ? Number.POSITIVE_INFINITY :',
      ),
    ],
  },
  {
    name: 'version-entry-skipped',
    source: 'a leader must log the version entry before a command that requires it',
    edits: [
      edit(
        'src/replica/write/proposer.ts',
        '    if (!this.proposeVersion(this.#requiredVersion(batch))) return false\n',
        '',
      ),
    ],
  },
  {
    name: 'value-limit-of-replica',
    source: 'Holdfast: each replica applied writes under its own max-value-size',
    edits: [edit('src/state/keys/machine.ts', ': valueLimitOf(command)', ': limits.maxValueBytes')],
  },
]

export const UPGRADE_MUTANTS: readonly Mutant[] = [
  ...BUGS.map((bug): Mutant => ({ ...bug, extra: 'upgrades' })),
  {
    name: 'v1-value-limit-forgotten',
    source: 'Holdfast: a restart with another max-value-size changed the replay',
    edits: [
      edit(
        'src/server/node/startup/v1-value-limit.ts',
        'known ?? options.maxValueBytes',
        'options.maxValueBytes',
      ),
    ],
    isDirectedOnly: true,
  },
  {
    name: 'old-version-rises-beside-older-release',
    source: 'a member that serves below the minimum version prevents the rise',
    edits: [edit('src/server/control/upgrade/upgrade-status.ts', 'members.some(servesOldVersions)', 'false')],
    isDirectedOnly: true,
  },
]
