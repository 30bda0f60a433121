/** Bugs in the chains and the standing proof of backups, and in the writer's lease. */
import { type Edit, edit, type Mutant } from './mutant.ts'

const PROOF = { file: 'sim/backup/run-proof.test.ts', title: 'reports a sound backup only if it restores' }
const CHAINS = 'src/server/backup/create/backup-chains.test.ts'

type Bug = readonly [name: string, source: string, test: typeof PROOF, edit: Edit]

const BUGS: readonly Bug[] = [
  [
    'base-not-checked',
    'no backup succeeds on top of missing objects',
    PROOF,
    edit('src/server/backup/create/backup-base.ts', ': checkStored(source, run))', ': null)'),
  ],
  [
    'recorded-damage-ignored',
    'the backup after damage needs none of the damaged objects',
    PROOF,
    edit(
      'src/server/backup/create/backup-base.ts',
      'damageByBackup(backups, proof).has(newest.name)',
      'false',
    ),
  ],
  [
    'proof-without-reading',
    'the proof of a run is the time at which its chunks were read',
    PROOF,
    edit('src/server/backup/service/read-due-objects.ts', 'chunks.slice(at, at + STEP_CHUNKS)', '[]'),
  ],
  [
    'damage-starts-no-backup',
    'a good backup follows damage by itself',
    PROOF,
    edit('src/server/backup/service/backup-service.ts', '=== this.#prover.damagedBackup', '=== null'),
  ],
  [
    'merge-drops-tombstones',
    'a merged run still hides the deleted records of older runs',
    { file: CHAINS, title: 'each backup restores its own state' },
    edit('src/server/backup/objects/run-reader.ts', 'value === null && !keepsTombstones', 'value === null'),
  ],
  [
    'reply-without-lease',
    'an instance acknowledges a write only under a current lease',
    handover('a write is not acknowledged if the lease ends'),
    edit(
      'src/replica/write/proposer.ts',
      'if (gate === null) responder.reply(reply)',
      'if (gate === null || true) responder.reply(reply)',
    ),
  ],
  [
    'archive-not-sealed',
    'a late upload cannot follow the state that the successor restored',
    handover('an upload that arrives after the takeover'),
    edit(
      'src/server/backup/handover/staged-restore.ts',
      'const head = await archive.header(last)',
      'const head = await archive.header(last)\n      if (last > 0) return head',
    ),
  ],
  [
    'ahead-of-archive',
    'under the lease, the archive has every write of a backup',
    handover('a crash right after a backup'),
    edit('src/server/backup/service/backup-service.ts', 'await this.#awaitArchive()', 'await null'),
  ],
  [
    'skip-not-stored',
    'the skip of IDs is stored before an ID is generated',
    handover('successive crashes before an upload'),
    edit(
      'src/server/backup/handover/sole-writer.ts',
      '!takeover.isStored || takeover.mayHaveLostIds',
      '!takeover.isStored',
    ),
  ],
  [
    'stores-not-fenced',
    'a replaced instance stores no manifest',
    handover('a backup that a frozen instance completes'),
    edit('src/server/backup/lease/fenced-stores.ts', 'if (!CHUNK.test(name)) await lease.confirm()', ''),
  ],
]

function handover(title: string): typeof PROOF {
  return { file: 'sim/backup/handover-scenarios.test.ts', title }
}

export const BACKUP_MUTANTS: readonly Mutant[] = BUGS.map(([name, source, , one]) => ({
  name: `backup-${name}`,
  source,
  edits: [one],
  isDirectedOnly: true,
}))

export const BACKUP_TESTS: Readonly<Record<string, typeof PROOF>> = Object.fromEntries(
  BUGS.map(([name, , test]) => [`backup-${name}`, test]),
)
