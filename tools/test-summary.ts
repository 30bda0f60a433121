/** Parses the output of the spec reporter of `node --test`. */

export type TestSummary = {
  readonly tests: number
  readonly passed: number
  readonly failed: number
  readonly skipped: number
}

/** Returns null if the run ended before it printed a summary. */
export function parseTestSummary(output: string): TestSummary | null {
  const count = (name: string) => {
    const found = [...output.matchAll(new RegExp(`^ℹ ${name} (\\d+)$`, 'gm'))].at(-1)?.[1]
    return found === undefined ? null : Number(found)
  }
  const tests = count('tests')
  const passed = count('pass')
  const failed = count('fail')
  const cancelled = count('cancelled')
  if (tests === null || passed === null || failed === null || cancelled === null) return null
  return {
    tests,
    passed,
    failed: failed + cancelled,
    skipped: (count('skipped') ?? 0) + (count('todo') ?? 0),
  }
}

/** The skipped tests and groups of tests, each as `title # reason`. The summary does not count a skipped group. */
export function findSkips(output: string): readonly string[] {
  return [...output.matchAll(/^\s*﹣ (.*)$/gm)].map(([, skip = '']) => skip.replace(/ \([\d.]+ms\)/, ''))
}

/** A test that cannot apply to a platform by design says so: `{ skip: 'not applicable: REASON' }`. */
export function isInapplicable(skip: string): boolean {
  return skip.includes(' # not applicable: ')
}

/** The reporter shows a file that has no test, or none that matches the name pattern, as one passed test. */
export function findEmptyTestFiles(output: string): readonly string[] {
  return [...output.matchAll(/^✔ (\S+\.test\.\w+) \([\d.]+ms\)$/gm)].map(([, file = '']) => file)
}
