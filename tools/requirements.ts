/**
 * Checks docs/internals/requirements.md against the test files. Each table row is a requirement,
 * the tests that prove it (`path#name` for the first, `path` for further files), and its known gaps.
 */
import type { SourceFile } from './source-files.ts'

export const REQUIREMENTS_PAGE = 'docs/internals/requirements.md'

const TABLE_HEADER = /^\|( Requirement \||-)/

/** Returns one message per problem; none if the page is consistent with the tests. */
export function checkRequirements(page: string, files: readonly SourceFile[]): readonly string[] {
  const rows = page.split('\n').filter((line) => line.startsWith('|') && !TABLE_HEADER.test(line))
  if (rows.length === 0) return ['the page lists no requirements']
  const problems: string[] = []
  const seen = new Set<string>()
  for (const row of rows) {
    const cells = row.split('|').slice(1, -1)
    const [requirement = '', tests = '', gaps = ''] = cells.map((cell) => cell.trim())
    if (cells.length !== 3) problems.push(`${requirement}: expected 3 columns`)
    else if (tests === '' && gaps === '') problems.push(`${requirement}: has neither a test nor a gap`)
    if (seen.has(requirement)) problems.push(`${requirement}: listed twice`)
    seen.add(requirement)
    const [first = '', ...others] = tests.split('<br>')
    if (first !== '' && !testExists(first, files)) problems.push(`${requirement}: no such test: ${first}`)
    for (const citation of others)
      if (!testExists(citation, files) && !testFileExists(citation, files))
        problems.push(`${requirement}: no such test: ${citation}`)
  }
  return problems
}

/** The name must appear verbatim in the file as the name of a test or suite. */
function testExists(citation: string, files: readonly SourceFile[]): boolean {
  const [, path, test] = /^`([^`#\s]+[.]test[.](?:ts|mjs))#([^`]+)`$/.exec(citation) ?? []
  const text = files.find((file) => file.path === path)?.text
  if (text === undefined) return false
  return [...text.matchAll(/\b(?:describe|it|test|suite)\(\s*(['"`])(.*?)\1\s*,/g)].some(
    ([, , name]) => name === test,
  )
}

function testFileExists(citation: string, files: readonly SourceFile[]): boolean {
  return /\.(test|spec)\./.test(citation) && files.some(({ path }) => citation === `\`${path}\``)
}
