import assert from 'node:assert/strict'
import { test } from 'node:test'
import { wellKnownTextProblem } from './well-known-text.ts'

const RING = '(0 0, 1 0, 1 1, 0 0)'

test('the seven geometry types are accepted case-insensitively, with Z and M coordinates, and as EMPTY', () => {
  for (const text of [
    'POINT(1 2)',
    ' point z ( -1.5e3 .5 +3. ) ',
    'POINTM (1 2 3)',
    'POINT EMPTY',
    'LINESTRING (0 0,1 1)',
    `POLYGON (${RING}, ${RING})`,
    'MULTIPOINT (1 2, 3 4)',
    'MULTIPOINT ((1 2), EMPTY)',
    'MULTILINESTRING ((0 0, 1 1))',
    `MULTIPOLYGON ((${RING}))`,
    'GEOMETRYCOLLECTION (POINT (1 2), GEOMETRYCOLLECTION EMPTY)',
  ])
    assert.equal(wellKnownTextProblem(text), null, text)
})

test('invalid or unsupported WKT is rejected with a reason', () => {
  for (const [text, reason] of [
    ['', /expected a type/],
    ['banana', /expected a type/],
    ['POINT (1)', /two to four/],
    ['POINT (1 1e999)', /finite/],
    ['POINT (1 2, 3 4)', /one position/],
    ['POINT (1 2) x', /after its end/],
    ['POINT (1.2.3 4)', /cannot read/],
    ['POINT (1 2 ', /expected ',' or/],
    ['LINESTRING (0 0)', /two positions/],
    ['POLYGON ((0 0, 1 0, 1 1, 0 1))', /ends where it starts/],
    ['GEOMETRYCOLLECTION ('.repeat(10_000), /nest at most/],
  ] as const)
    assert.match(wellKnownTextProblem(text) ?? '', reason, text.slice(0, 40))
})
