/**
 * Bugs that let a Bloom filter hide a key, one for each way in which a key reaches a store, with the tests that detect them.
 *
 * Restores, repairs, quorum recovery and WAL replay write to an engine that no running replica has. The replica's store then
 * opens it, so their keys are stored keys, as after a restart. Slot moves, scripts and imports are writes of commands.
 */
import { type Edit, edit, type Mutant } from './mutant.ts'

const FILTERS = 'src/replica/state/prefix-filters.ts'
const MEMORY = 'src/replica/state/state-memory.ts'
const SCANNER = 'src/replica/state/filter-scanner.ts'
const STORE_TESTS = 'src/replica/state/filter-scanner.test.ts'
const CLUSTER_TESTS = 'sim/regressions/cluster/absent-keys.test.ts'

const ADD_STORED = 'for (const { key } of page.records) memory.filters.add(key, hashOf(key))'
const ADD_WRITTEN = 'else this.filters.add(key, hash)'
const IS_CREATED = 'const isToFilter = (before === null) !== (write.value === null)'

type Bug = readonly [name: string, source: string, edit: Edit, title: string, file?: string]

const BUGS: readonly Bug[] = [
  [
    'filter-lacks-stored-keys',
    'keys from before a restart, restore, repair or quorum recovery',
    edit(SCANNER, ADD_STORED, ''),
    'writes and flushes',
    CLUSTER_TESTS,
  ],
  [
    'filter-answers-during-its-scan',
    'stored keys that the scan has not reached',
    edit(FILTERS, 'if (!filter?.isComplete) return false', 'if (!filter) return false'),
    'had when the store opened',
  ],
  [
    'filter-scan-ends-at-a-short-page',
    'stored keys behind a page that ends at its size limit',
    edit(SCANNER, 'if (page.next === to)', 'if (page.records.length < this.#limits.pageRecords)'),
    'ends at its size limit',
  ],
  [
    'filter-scan-ends-before-its-prefix',
    'stored keys at the end of the prefix',
    edit(FILTERS, String.raw`\xff`, String.raw`\xfe`),
    'had when the store opened',
  ],
  [
    'filter-complete-after-a-read-error',
    'stored keys behind a read error or corruption',
    edit(SCANNER, '.filters.discard(prefix)', '.filters.completeScan(prefix)'),
    'meets a read error',
  ],
  [
    'filter-lacks-unflushed-keys',
    'keys that were only in the overlay when the scan began',
    edit(
      MEMORY,
      'if (value !== null && key.startsWith(prefix))',
      'if (value === null && key.startsWith(prefix))',
    ),
    'was unflushed',
  ],
  [
    'filter-lacks-keys-behind-its-scan',
    'keys that a command writes during the scan',
    edit(
      MEMORY,
      ADD_WRITTEN,
      'else if (!this.filters.isScanning(key.charAt(0))) this.filters.add(key, hash)',
    ),
    'written behind its scan',
  ],
  [
    'filter-lacks-recreated-keys',
    'keys that were absent only when the scan read their page',
    edit(
      MEMORY,
      IS_CREATED,
      'const isToFilter = !this.#cache.has(write.key, hash) && (before === null) !== (write.value === null)',
    ),
    'created again behind it',
  ],
  [
    'filter-lacks-later-keys',
    'keys that a command writes after the scan',
    edit(MEMORY, ADD_WRITTEN, 'else if (this.filters.isScanning(key.charAt(0))) this.filters.add(key, hash)'),
    'written after its scan',
  ],
  [
    'filter-lacks-keys-stated-as-new',
    'keys whose write needs no lookup',
    edit(
      MEMORY,
      IS_CREATED,
      'const isToFilter = write.before === undefined && (before === null) !== (write.value === null)',
    ),
    'states that it is new',
  ],
  [
    'filter-lacks-moved-keys',
    'keys that a slot move brings in while the target scans',
    edit(
      MEMORY,
      ADD_WRITTEN,
      'else if (!this.filters.isScanning(key.charAt(0))) this.filters.add(key, hash)',
    ),
    'a slot move',
    CLUSTER_TESTS,
  ],
  [
    'filter-kept-when-full',
    'keys for which the filter has no space',
    edit(
      FILTERS,
      '!this.#makeSpace(filter)) return this.discard(prefix)',
      '!this.#makeSpace(filter)) return',
    ),
    'more new keys than its filter can hold',
  ],
  [
    'filter-empty-after-a-clear',
    'keys that a command writes together with a clear',
    edit(
      MEMORY,
      '    if (!clearsData && fetched !== null) for (const range',
      "    if (clearsData && this.filters.beginScan('s', 0)) this.filters.completeScan('s')\n    if (!clearsData && fetched !== null) for (const range",
    ),
    'written with a clear',
  ],
  [
    'filter-survives-a-snapshot',
    'keys that a snapshot staged without passing through memory',
    edit(MEMORY, '    this.filters.clear()\n', ''),
    'a snapshot that is installed',
  ],
  [
    'filter-scan-continues-into-a-snapshot',
    'keys of a snapshot that lie behind the scan',
    edit(
      MEMORY,
      '    this.filters.clear()\n',
      "    if (!this.filters.isScanning('s')) this.filters.clear()\n",
    ),
    'a snapshot that is installed',
  ],
  [
    'filter-answer-survives-a-write',
    'a key that a command writes after the filter reported it absent',
    edit(MEMORY, '    this.#lastAbsent = null\n    // Cache', '    // Cache'),
    'reported absent has an old value',
  ],
  [
    'filter-answer-survives-a-snapshot',
    'a key that a snapshot brings after the filter reported it absent',
    edit(MEMORY, '    this.#lastAbsent = null\n    this.#overlay', '    this.#overlay'),
    'reported absent has an old value',
  ],
  [
    'filter-scan-ends-in-an-install',
    'keys that an install has deleted from the engine, and that the store still serves',
    edit(SCANNER, ' || isInstalling() || ', ' || '),
    'an unfinished install',
  ],
]

export const FILTER_MUTANTS: readonly Mutant[] = BUGS.map(([name, source, one]) => ({
  name,
  source,
  isDirectedOnly: true,
  edits: [one],
}))

export const FILTER_TESTS: Readonly<Record<string, { file: string; title: string }>> = Object.fromEntries(
  BUGS.map(([name, , , title, file = STORE_TESTS]) => [name, { file, title }]),
)
