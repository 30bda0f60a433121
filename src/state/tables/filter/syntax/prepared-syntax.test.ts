import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parseSyntax, type TemplateValue } from './parse-syntax.ts'
import { preparedSyntax } from './prepared-syntax.ts'
import { TokenReader } from './read-tokens.ts'

const REUSED = ['a == {x} and not (b > {y})', 'a < {x} <= b + {y}', 'a like {x} or text_match(b, {y})']
const OTHERS = ['a not in {x} or b == {x}', 'a in [{x}, {y}]', 'a > {x} * {y}', 'a == -{x}', 'not {x}', '{x}']
const VALUES = [
  1,
  0,
  0.5,
  Number.NaN,
  2n ** 62n,
  2n ** 64n,
  'a%',
  'b',
  true,
  false,
  [1],
  ['a'],
  [[1]],
  undefined,
]

const templatesOf = (values: object) => new Map<string, TemplateValue>(Object.entries(values))

function outcomeOf(parse: typeof preparedSyntax, text: string, values: object): unknown {
  try {
    return parse(text, templatesOf(values))
  } catch (error) {
    return String(error)
  }
}

test('binding values gives the same tree or error as parsing with them', () => {
  const check = (text: string, values: object): void =>
    assert.deepEqual(outcomeOf(preparedSyntax, text, values), outcomeOf(parseSyntax, text, values), text)
  for (const text of [...REUSED, ...OTHERS])
    for (const x of VALUES) for (const y of VALUES) check(text, { x, y })
  for (const x of ['a', 'a'.repeat(300_000)]) check('text_match(a, {x})', { x })
  for (const zone of [{}, { $timezone: 'Asia/Tokyo' }, {}])
    check("a > ISO '2026-01-01T00:00:00' and b == {x}", { x: 1, ...zone })
})

test('a filter is parsed once for all values of its templates', (t) => {
  const bindAll = (x: string): void => {
    for (const text of [...REUSED, 'id in {ids}']) preparedSyntax(text, templatesOf({ x, y: x, ids: [x] }))
  }
  bindAll('first')
  const advance = t.mock.method(TokenReader.prototype, 'advance')
  bindAll('second')
  assert.equal(advance.mock.callCount(), 0)
})
