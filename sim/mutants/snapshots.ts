/** Bugs in sending, receiving and installing Raft snapshots. */
import { edit, type Mutant } from './mutant.ts'

const MEMORY = 'src/replica/state/state-memory.ts'
const RUNNER = 'src/replica/group/ready-runner.ts'
const SENDER = 'src/replica/snapshot/snapshot-sender.ts'
const RECEIVER = 'src/replica/snapshot/snapshot-receiver.ts'

export const SNAPSHOT_MUTANTS: readonly Mutant[] = [
  {
    name: 'applied-while-a-snapshot-is-installed',
    source: 'openraft eed681d5: snapshot and apply race',
    edits: [
      edit(RUNNER, '    this.#applier.pause()\n', ''),
      edit(RUNNER, '    this.#applier.resume()\n', ''),
    ],
  },
  {
    name: 'snapshot-claims-more-than-it-holds',
    source: 'eRaft: a log gap after an installed snapshot',
    edits: [
      edit(
        SENDER,
        'applied: this.#state.encoded,',
        'applied: encodeApplied(this.#dependencies.store.applied),',
      ),
      edit(
        SENDER,
        'import { bytesOf }',
        "import { encodeApplied } from '../state/engine-records.ts'\nimport { bytesOf }",
      ),
    ],
  },
  {
    name: 'snapshot-acknowledged-before-installed',
    source: 'eRaft: a snapshot is acknowledged before it is on disk',
    edits: [
      edit(
        RUNNER,
        '    this.#isInstalling = true\n',
        '    this.#isInstalling = true\n    this.#persist(ready)\n',
      ),
      edit(
        RUNNER,
        '    this.#raft.applied(index)\n    this.#persist(ready)\n',
        '    this.#raft.applied(index)\n',
      ),
      // Also disable the startup check that would detect the bug.
      edit(
        'src/replica/lifecycle/open-group.ts',
        'if (isUnknown || applied.position.index < found.base.index)',
        'if (isUnknown)',
      ),
    ],
  },
  {
    name: 'old-state-kept-under-a-snapshot',
    source: 'eRaft restoreSnapshot: deleted keys come back',
    edits: [
      edit(
        MEMORY,
        '    this.#keys = makeEngineKeys(applied.epochs)\n    this.#clearedEpochs',
        '    this.#clearedEpochs',
      ),
    ],
  },
  {
    name: 'cache-kept-under-a-snapshot',
    source: 'eRaft restoreSnapshot: reads still return data of the replaced state',
    edits: [
      edit(MEMORY, '    this.#overlay.reset()\n    this.#cache.clear()\n', '    this.#overlay.reset()\n'),
    ],
  },
  {
    name: 'sessions-absent-from-snapshots',
    source: 'eRaft; MIT 6.824: the snapshot omits the deduplication table',
    edits: [
      edit(SENDER, '{ from: FIRST_KEY,', "{ from: '\\x01',"),
      edit(
        RECEIVER,
        'transfer.nextOrdinal === end.chunks && transfer.hash.digest() === end.digest',
        'transfer.nextOrdinal === end.chunks',
      ),
    ],
  },
]
