/**
 * The API suites up to release 0.8 expect `query` to refuse an offset plus limit above 16,384, which it now accepts. A search
 * still has that limit and that error, so the suites make the assertion on a search, and keep all others.
 */
export const AMENDED_FILE = 'api/input-cases.ts'

export function amendReleasedCases(source: string): string {
  return source.replace(
    'rows.query({ limit: 16_384, offset: 1 })',
    'rows.search(vector, { limit: 16_384, offset: 1 })',
  )
}
