import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parseIndexKey, parseTests } from './sql-expressions.ts'

test('a predicate is parsed as PostgreSQL prints it and as SQLite stores it', () => {
  const tests = [
    { column: 'deleted at', value: null },
    { column: 'state', value: "it's AND" },
    { column: 'admin', value: false },
    { column: 'notes', value: true },
    { column: 'rank', value: -1n },
    { column: 'mail', value: null, isNegated: true },
  ]
  for (const predicate of [
    `(("deleted at" IS NULL) AND ((state)::text = 'it''s AND'::text) AND (NOT admin) AND notes AND (rank = -1) AND (mail IS NOT NULL))`,
    ` [deleted at] is null and "t"."state" == 'it''s AND' and admin = false and notes is true and rank=-1 and mail is not null`,
  ])
    assert.deepEqual(parseTests(predicate), tests)
})

test('a predicate with another meaning is not parsed', () => {
  for (const predicate of [
    'a OR b',
    'NOT (a AND b)',
    'NOT a = 1',
    'NOT a IS NULL',
    'a > 1',
    'a = b',
    'a = 1.5',
    'f(a)',
    "lower(a) = 'b'",
    "a = 'b' COLLATE NOCASE",
    'a IS NOT TRUE',
    '(a AND b) IS NULL',
    '(a AND b) = false',
    'a BETWEEN 1 AND b',
  ])
    assert.equal(parseTests(predicate), null, predicate)
})

test('an index key is a column or its lower case', () => {
  assert.deepEqual(parseIndexKey('lower(("E-Mail")::text)'), { column: 'E-Mail', isLower: true })
  assert.deepEqual(parseIndexKey(' LOWER(mail) DESC'), { column: 'mail', isLower: true })
  assert.deepEqual(parseIndexKey('mail'), { column: 'mail', isLower: false })
  for (const key of ['upper(mail)', 'lower(trim(mail))', 'lower(a || b)'])
    assert.equal(parseIndexKey(key), null)
})
