import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeField } from '../../../../test/support/collections/arbitrary-rows.ts'
import { DataType } from '../schema.ts'
import { decodeHead, encodeSingleRecord } from './catalog-records.ts'
import type { CollectionsChange, RefusalKind } from './change.ts'
import { changeCollections } from './change-collections.ts'
import { type Collection, type Collections, collectionNamed, NO_COLLECTIONS } from './collections.ts'
import { lifeSecondsOf } from './row-life.ts'

const TIME_MS = 1_000
const DATABASE = 'default'
const ID = makeField(100, 'id', DataType.int64, { isPrimaryKey: true })
const GENRE = makeField(101, 'genre', DataType.varChar, { maxLength: 64 })
const PLACE = makeField(102, 'place', DataType.floatVector, { dimension: 4 })
const FLAT = { index_type: 'FLAT', metric_type: 'L2' }

test('a repeated request succeeds without changing anything', () => {
  const create = createOf('films', 'request 1')
  const before = changed(NO_COLLECTIONS, create)
  assert.equal(changed(before, create), before)
  refused(before, createOf('films', 'request 2'), 'collectionExists')

  const drop = { kind: 'dropCollection', ...films } as const
  const dropped = changed(before, drop)
  assert.deepEqual(dropped.dropped, [{ id: collection(before).id, shardCount: 2 }])
  assert.equal(changed(dropped, drop), dropped)
})

test('IDs are never reused', () => {
  let state = changed(NO_COLLECTIONS, createOf('films', '1'))
  const first = collection(state)
  state = changed(changed(state, { kind: 'dropCollection', ...films }), createOf('films', '2'))
  const second = collection(state)
  assert(second.id > Math.max(first.id, ...first.partitions.map(({ id }) => id)))
  const rows = changed(state, { kind: 'allocateRowIds', count: 50 })
  assert.equal(rows.nextRowId, state.nextRowId + 50)
})

test('an alias resolves to its collection, and can be moved and dropped', () => {
  let state = changed(NO_COLLECTIONS, createOf('films', '1'), createOf('books', '2'))
  const alias = 'shown'
  state = changed(state, { kind: 'createAlias', ...films, alias })
  assert.equal(collectionNamed(state, DATABASE, alias)?.name, 'films')
  refused(state, { kind: 'createAlias', database: DATABASE, collection: 'books', alias }, 'aliasExists')
  refused(state, { kind: 'alterAlias', ...films, alias: 'other' }, 'aliasNotFound')
  refused(state, { kind: 'createAlias', ...films, alias: 'books' }, 'aliasIsCollection')
  refused(state, createOf(alias, '3'), 'collectionExists')
  state = changed(state, { kind: 'alterAlias', database: DATABASE, collection: 'books', alias })
  assert.equal(collectionNamed(state, DATABASE, alias)?.name, 'books')
  state = changed(state, { kind: 'dropAlias', database: DATABASE, alias })
  assert.equal(collectionNamed(state, DATABASE, alias), null)
})

test('a new partition is loaded if all others are, and a loaded partition cannot be dropped', () => {
  let state = changed(NO_COLLECTIONS, createOf('films', '1'))
  const old = { kind: 'createPartition', ...films, partition: 'old' } as const
  state = changed(state, old)
  assert.equal(changed(state, old), state)
  assert.equal(collection(state).loaded, null)
  state = changed(state, { kind: 'load', ...films, partitions: null })
  state = changed(state, { kind: 'createPartition', ...films, partition: 'new' })
  assert.deepEqual(
    collection(state).loaded,
    collection(state).partitions.map(({ id }) => id),
  )
  refused(state, { kind: 'dropPartition', ...films, partition: 'old' }, 'collectionLoaded')
  refused(state, { kind: 'release', ...films, partitions: ['older'] }, 'partitionNotFound')
  state = changed(state, { kind: 'release', ...films, partitions: ['old'] })
  state = changed(state, { kind: 'dropPartition', ...films, partition: 'old' })
  assert.deepEqual(
    collection(state).partitions.map(({ name }) => name),
    ['_default', 'new'],
  )
  refused(state, { kind: 'dropPartition', ...films, partition: '_default' }, 'invalid')
})

test('a field has one index, addressed by the index name or the field name', () => {
  let state = changed(NO_COLLECTIONS, createOf('films', '1'))
  const index = { kind: 'createIndex', ...films, field: 'place', index: 'near', parameters: FLAT } as const
  state = changed(state, index)
  assert.equal(changed(state, index), state)
  refused(state, { ...index, parameters: { ...FLAT, metric_type: 'IP' } }, 'indexExists')
  refused(state, { ...index, field: 'genre', parameters: { index_type: 'INVERTED' } }, 'indexExists')
  refused(state, { ...index, field: 'plaice' }, 'invalid')
  const alter = { kind: 'alterIndex', ...films, index: 'near', set: FLAT, remove: [] } as const
  refused(state, { ...alter, set: { metric_type: 'IP' } }, 'invalid')
  refused(state, { ...alter, remove: ['index_type'] }, 'invalid')
  assert.deepEqual(changed(state, alter).collections, state.collections)
  state = changed(state, { kind: 'load', ...films, partitions: null })
  refused(state, { kind: 'dropIndex', ...films, index: 'near' }, 'collectionLoaded')
  state = changed(state, { kind: 'release', ...films, partitions: null })
  state = changed(state, { kind: 'dropIndex', ...films, index: 'place' })
  assert.deepEqual(collection(state).indexes, [])
})

test('an addField command without a limit of its own stops at 64 fields', () => {
  let state = changed(NO_COLLECTIONS, createOf('films', '1'))
  const add = (id: number): CollectionsChange => ({
    kind: 'addField',
    ...films,
    field: makeField(0, `more_${id}`, DataType.bool, { isNullable: true }),
  })
  for (let id = 3; id < 64; id++) state = changed(state, add(id))
  refused(state, add(64), 'limitExceeded')
  assert.equal(changed(state, add(63)), state)
})

test('databases separate collections of the same name, and can be dropped only when empty', () => {
  const archive = 'archive'
  let state = changed(NO_COLLECTIONS, {
    kind: 'createDatabase',
    database: archive,
    properties: {},
    request: '1',
  })
  refused(
    state,
    { kind: 'createDatabase', database: archive, properties: {}, request: '2' },
    'databaseExists',
  )
  state = changed(state, createOf('films', '3'), { ...createOf('films', '4'), database: archive })
  refused(state, { kind: 'dropDatabase', database: archive }, 'databaseNotEmpty')
  refused(state, { kind: 'dropDatabase', database: DATABASE }, 'invalid')
  refused(state, { kind: 'dropPartition', ...films, database: 'none', partition: '' }, 'databaseNotFound')
  refused(state, { kind: 'renameCollection', ...films, toDatabase: archive, to: 'films' }, 'collectionExists')
  state = changed(
    state,
    { kind: 'dropCollection', database: archive, collection: 'films' },
    { kind: 'renameCollection', ...films, toDatabase: archive, to: 'films' },
  )
  assert.equal(collectionNamed(state, DATABASE, 'films'), null)
  assert.equal(collectionNamed(state, archive, 'films')?.database, archive)
})

test('the row TTL must be a whole number of seconds', () => {
  const life = (seconds: string) => ({ 'collection.ttl.seconds': seconds })
  const create = createOf('films', '1')
  for (const wrong of ['', 'day', '1.5', '1e3', '4000000000'])
    refused(NO_COLLECTIONS, { ...create, properties: life(wrong) }, 'invalid')
  let state = changed(NO_COLLECTIONS, { ...create, properties: life('60') })
  assert.equal(lifeSecondsOf(collection(state).properties), 60)
  const alter = { kind: 'alterCollection', ...films, description: null, remove: [] } as const
  refused(state, { ...alter, set: life('day') }, 'invalid')
  state = changed(state, { ...alter, set: life('0') })
  assert.equal(lifeSecondsOf(collection(state).properties), null)
})

test('the catalog round-trips through its encoding', () => {
  const state = changed(NO_COLLECTIONS, createOf('films', '1'), { kind: 'allocateRowIds', count: 1_000_000 })
  assert.deepEqual(decodeHead(encodeSingleRecord(state)), state)
  assert.deepEqual(decodeHead(null), NO_COLLECTIONS)
})

const films = { database: DATABASE, collection: 'films' } as const

function createOf(name: string, request: string): Extract<CollectionsChange, { kind: 'createCollection' }> {
  return {
    kind: 'createCollection',
    database: DATABASE,
    collection: name,
    description: '',
    fields: [ID, GENRE, PLACE],
    shardCount: 2,
    consistencyLevel: 0,
    properties: {},
    partitionCount: 0,
    request,
  }
}

function changed(before: Collections, ...changes: readonly CollectionsChange[]): Collections {
  return changes.reduce((state, change) => {
    const outcome = changeCollections(state, change, TIME_MS)
    assert('collections' in outcome, `${change.kind}: ${'message' in outcome ? outcome.message : ''}`)
    return outcome.collections
  }, before)
}

function refused(state: Collections, change: CollectionsChange, refusal: RefusalKind): void {
  const outcome = changeCollections(state, change, TIME_MS)
  assert('refusal' in outcome, `${change.kind} is refused`)
  assert.equal(outcome.refusal, refusal, outcome.message)
}

function collection(state: Collections): Collection {
  const found = collectionNamed(state, DATABASE, 'films')
  assert(found !== null)
  return found
}
