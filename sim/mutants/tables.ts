/** Bugs in collections: rows that are lost, stale, duplicated or leaked between a client and memory. */
import { edit, type Mutant } from './mutant.ts'

const BUGS: readonly Mutant[] = [
  {
    name: 'strong-read-does-not-wait-for-the-rows',
    source:
      'docs/internals/formats/tables.md: a strongly consistent read sees every write acknowledged before it',
    edits: [
      edit(
        'src/server/tables/reader/shard-reader.ts',
        'isStrong ? await (early ?? this.nextSequence(shard)) :',
        'isStrong ? Math.min(1, await (early ?? this.nextSequence(shard))) :',
      ),
    ],
  },
  {
    name: 'long-value-is-not-verified',
    source: 'a read returns a value from a corrupt file',
    edits: [
      edit(
        'src/state/tables/view/long-values.ts',
        'checksum !== this.#checksums[rows[one] as number]',
        'checksum < 0',
      ),
    ],
  },
  {
    name: 'long-value-is-lost-on-a-full-disk',
    source: 'a value that could not be written to its file must stay in memory',
    edits: [
      edit(
        'src/state/tables/view/long-values.ts',
        'write(bytes, start)',
        'write(new Uint8Array(bytes.length), start)',
      ),
    ],
  },
  {
    name: 'deletion-reaches-later-rows',
    source: 'docs/internals/formats/tables.md: a tombstone removes the earlier rows with its key',
    edits: [
      edit(
        'src/state/tables/view/shard-view.ts',
        '  #time: HybridTime = 0n\n',
        '  #time: HybridTime = 0n\n  readonly #deleted: Rows[] = []\n',
      ),
      edit(
        'src/state/tables/view/shard-view.ts',
        '      this.#delete(batch.rows)\n',
        '      this.#delete(batch.rows)\n      this.#deleted.push(batch.rows)\n',
      ),
      edit(
        'src/state/tables/view/shard-view.ts',
        "    if (batch.kind === 'rows') this.#insert(batch.rows, batch.partition)\n",
        "    if (batch.kind === 'rows') {\n      this.#insert(batch.rows, batch.partition)\n      for (const rows of this.#deleted.splice(0)) this.#delete(rows)\n    }\n",
      ),
    ],
  },
  {
    name: 'deletion-overlooks-new-rows',
    source: 'a delete by filter finds its rows with a read that may be stale',
    edits: [
      edit('src/server/tables/store/gateway-store.ts', 'await this.attempt.begin()', '1'),
      edit('src/server/tables/reader/shard-reader.ts', 'sequence ?? 1', '1'),
    ],
  },
  {
    name: 'restart-forgets-a-piece',
    source: 'a paged read of the state skips the first record of the next page',
    edits: [
      edit(
        'src/server/tables/feeds/shard-pages.ts',
        'from: prefix + batchKey(next),',
        'from: prefix + batchKey(next === 1 ? 1 : next + 1),',
      ),
    ],
  },
  {
    name: 'rows-of-an-earlier-state-stay',
    needsCluster: true,
    source:
      'a snapshot replaces the state, but the derived view is kept, so record batches are applied twice',
    edits: [
      edit(
        'src/server/tables/feeds/shard-feed.ts',
        '    this.#world.views.open(this.shard, this.#viewDefinition())\n    this.#isOpen',
        '    if (this.#run === 1) this.#world.views.open(this.shard, this.#viewDefinition())\n    this.#isOpen',
      ),
    ],
  },
  {
    name: 'rows-follow-the-group-that-had-the-slot',
    needsCluster: true,
    source: 'a shard moves, but its in-memory view keeps following the old group',
    edits: [
      edit('src/server/tables/feeds/shard-feeds.ts', '!isWanted || !this.#belongs(feed, group)', '!isWanted'),
    ],
  },
  {
    name: 'moved-shard-leaves-its-pieces',
    needsCluster: true,
    source: 'slot migration: the source must delete the moved slots, as its last step',
    edits: [
      edit(
        'src/state/keys/slots/import-records.ts',
        '...companionRangesOfSlots(first, last, limit)]',
        '...companionRangesOfSlots(first, first - 1, limit)]',
      ),
    ],
  },
  {
    name: 'insert-is-several-entries',
    source: 'docs/internals/formats/tables.md: a write is one log entry, with all its record batches or none',
    edits: [
      edit(
        'src/server/tables/queue/round-command.ts',
        'const shards = writes.map(stepOf)',
        'for (const { shard, batches } of writes) for (const batch of batches.slice(1)) await router.ask(shard, stepOf({ shard, batches: [batch], guards: { keyField: 0 } }).args, true)\nconst shards = writes.map((write) => stepOf({ ...write, batches: write.batches.slice(0, 1) }))',
      ),
    ],
  },
  {
    name: 'dropped-collection-leaves-pieces',
    source: 'an incremental removal stops after its first step',
    edits: [
      edit(
        'src/server/tables/compaction/dropped-tables.ts',
        '      if (removed < STEP_BATCHES) return true\n',
        '      if (removed <= STEP_BATCHES) return true\n',
      ),
    ],
  },
  {
    name: 'index-outlives-its-segment',
    source: 'compaction drops deleted rows from segments, but an index keeps the old row positions',
    edits: [
      edit(
        'src/server/views/vector-indexes/segment-indexes.ts',
        'index.renumber(segment, kept)',
        'void [index, segment, kept]',
      ),
    ],
  },
  {
    name: 'rows-after-the-index-are-overlooked',
    needsCluster: true,
    source: 'an index covers the first rows of a segment; later rows must be scanned',
    edits: [
      edit(
        'src/state/tables/view/search/search-segment.ts',
        '  const covered = approximate?.covered ?? 0\n',
        '  const covered = approximate === null ? 0 : searched.count\n',
      ),
    ],
  },
  {
    name: 'two-nodes-take-the-same-ids',
    source: 'a non-atomic counter update gives a concurrent reader the same IDs',
    edits: [
      edit(
        'src/server/tables/catalog/table-catalog.ts',
        "    const reply = await this.#propose({ kind: 'allocateRowIds', count: skipped + size })\n",
        "    const nextRowId = (await this.read()).nextRowId + skipped + size\n    const reply = await this.#propose({ kind: 'allocateRowIds', count: skipped + size })\n",
      ),
      edit(
        'src/server/tables/catalog/table-catalog.ts',
        '    const { nextRowId } = updateIn(reply).header\n',
        '',
      ),
    ],
  },
  {
    name: 'write-goes-by-an-old-catalog',
    source: 'Holdfast: a node resolves a name with a stale catalog after another collection has taken it',
    edits: [
      edit(
        'src/server/tables/commits/commit-frame.ts',
        'await call.catalog.read()',
        'call.catalog.known.collections.some(({ name }) => name === loneWriteOf(members)?.name) ? call.catalog.known : await call.catalog.read()',
      ),
    ],
  },
  {
    name: 'strong-read-goes-by-an-old-catalog',
    source: 'Holdfast: a read returns the newest rows of the collection that previously had the name',
    edits: [edit('src/server/tables/reads/read-rows.ts', ' && !isStrongRead(known, consistency)', '')],
  },
  {
    name: 'filtered-delete-is-unguarded',
    source: 'a delete by filter removes a row that a concurrent upsert changed',
    edits: [
      edit(
        'src/server/tables/queue/round-command.ts',
        '(isWritten || reads !== null)',
        '(isWritten ? written.get(shard)?.some((one) => one.insertedRows > 0) : reads !== null)',
      ),
    ],
  },
  {
    name: 'partial-upsert-is-unguarded',
    source: 'a partial upsert overwrites a concurrent update of another field',
    edits: [
      edit(
        'src/server/tables/queue/round-command.ts',
        '(isWritten || reads !== null)',
        '(isWritten ? written.get(shard)?.every((one) => one.insertedRows === 0) : reads !== null)',
      ),
    ],
  },
  {
    name: 'conflict-check-skips-tombstones',
    source: 'a partial upsert restores the fields of a row deleted after its read',
    edits: [
      edit(
        'src/state/tables/shard/written-keys.ts',
        "batch.kind === 'expiry'",
        "batch.kind === 'expiry' || batch.kind === 'deletion'",
      ),
    ],
  },
  {
    name: 'compound-index-searches-wrong-column',
    source: 'a lookup in a compound index compares its ranges with the keys of another column',
    edits: [edit('src/state/tables/scalar-index/search-run.ts', 'columns[column] as', 'columns.at(-1) as')],
  },
  {
    name: 'retried-write-is-applied-again',
    source: 'a shard recognises a retry and still appends its record batches',
    edits: [
      edit(
        'src/state/tables/shard/guarded-write.ts',
        'earlier === null && batches.length > 0',
        'batches.length > 0',
      ),
    ],
  },
  {
    name: 'retried-insert-reports-new-keys',
    source: 'the retry of an autoID insert returns keys that no row has',
    edits: [
      edit(
        'src/server/tables/commits/split-write.ts',
        'this.#effects.get(this.#deciding ?? -1)?.result ?? this.#reservedKey',
        'this.#reservedKey',
      ),
    ],
  },
]

export const COLLECTION_MUTANTS: readonly Mutant[] = BUGS.map((bug) => ({ ...bug, extra: 'collections' }))
