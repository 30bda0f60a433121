import assert from 'node:assert/strict'
import { it } from 'node:test'
import { checkRequirements, REQUIREMENTS_PAGE } from './requirements.ts'
import { readSourceFiles, type SourceFile } from './source-files.ts'

const TESTS: readonly SourceFile[] = [
  {
    path: 'src/a.test.ts',
    text: "describe('suite', () => {\n  it('one test', () => {})\n  it(`of ${name}`, run)\n})\n",
  },
  { path: 'src/a.ts', text: "it('no test file', run)\n" },
]

function check(...rows: readonly string[]): readonly string[] {
  return checkRequirements(['| Requirement | Tests | Gaps |', '|---|---|---|', ...rows].join('\n'), TESTS)
}

it('accepts rows with existing tests, a gap, or both', () => {
  assert.deepEqual(check('| A | `src/a.test.ts#one test`<br>`src/a.test.ts#suite` | |'), [])
  assert.deepEqual(check('| A | `src/a.test.ts#one test` | The rest |', '| B | | Not implemented |'), [])
})

it('reports a citation that names no test', () => {
  for (const citation of [
    '`src/a.test.ts#another test`',
    '`src/b.test.ts#one test`',
    '`src/a.ts#no test file`',
    '`src/a.test.ts#one`',
    '`src/a.test.ts`',
  ])
    assert.deepEqual(check(`| A | ${citation} | |`), [`A: no such test: ${citation}`])
})

it('accepts a further citation without a name only if it is a test file', () => {
  const citing = (path: string) => check(`| A | \`src/a.test.ts#one test\`<br>\`${path}\` | |`)
  assert.deepEqual(citing('src/a.test.ts'), [])
  for (const path of ['src/b.test.ts', 'src/a.ts'])
    assert.deepEqual(citing(path), [`A: no such test: \`${path}\``])
})

it('reports empty, duplicate and malformed rows, and an empty page', () => {
  assert.deepEqual(check('| A | | |'), ['A: has neither a test nor a gap'])
  assert.deepEqual(check('| A | | Later |', '| A | | Later |'), ['A: listed twice'])
  assert.deepEqual(check('| A | |'), ['A: expected 3 columns'])
  assert.deepEqual(check(), ['the page lists no requirements'])
})

it('the requirements page cites only existing tests', () => {
  const files = readSourceFiles()
  const page = files.find(({ path }) => path === REQUIREMENTS_PAGE)
  assert(page !== undefined, `${REQUIREMENTS_PAGE} is missing`)
  assert.deepEqual(checkRequirements(page.text, files), [])
})
