/**
 * Distinguishes a detected bug from a run that merely crashed. Only a checker or an assertion of the product kills a
 * mutant. An incidental error, such as an access to `undefined` in the harness or in the mutated code, detects nothing,
 * because the outcome of the run is unknown.
 */
import { causesOf } from '../checkers/broken-assertions.ts'

/** One error of a chain of causes, outermost first. */
export type ErrorFacts = { readonly name: string; readonly message: string; readonly stack: string }

export type Verdict =
  /** `reason` is the checker's message. */
  | { readonly kind: 'killed'; readonly reason: string }
  /** Needs investigation; the mutant counts as alive. */
  | { readonly kind: 'broken'; readonly reason: string }

const CRASH_PATTERN = /\b(Type|Reference|Syntax|Range)Error\b/
/** These messages report only that something stopped, so the reason must come from their cause. */
const GENERIC_MESSAGE = /exited without a cause|did not stop cleanly/

export function chainOf(error: unknown): readonly ErrorFacts[] {
  return causesOf(error).map((at) =>
    at instanceof Error
      ? { name: at.name, message: at.message, stack: at.stack ?? '' }
      : { name: 'not an error', message: JSON.stringify(at) ?? typeof at, stack: '' },
  )
}

/** The linearizability search gave up, which fails the seed but does not show a bug. */
export function isUndecided(chain: readonly ErrorFacts[]): boolean {
  return chain.some(({ message }) => message.endsWith(': undecided'))
}

export function verdictOf(chain: readonly ErrorFacts[]): Verdict {
  const root = chain.at(-1)
  if (root === undefined) return { kind: 'broken', reason: 'an error without a message' }
  const reason = firstLine(root.message)
  const hasCrashed = chain.some(
    ({ name, message }) => CRASH_PATTERN.test(name) || CRASH_PATTERN.test(message),
  )
  if (hasCrashed) return { kind: 'broken', reason: `${root.name}: ${reason}` }
  // A Node.js error (`ERR_*`) does not kill a mutant, except for `ERR_ASSERTION`, which comes from this project's assertions.
  if (/\[ERR_/.test(root.name) && !/ERR_ASSERTION/.test(root.name)) return { kind: 'broken', reason }
  if (GENERIC_MESSAGE.test(root.message) || isUndecided(chain)) return { kind: 'broken', reason }
  return { kind: 'killed', reason }
}

/** For an assertion without a message, also includes the asserted expression. */
function firstLine(text: string): string {
  const [first = '', ...rest] = text.trim().split('\n')
  if (!/^(The expression evaluated|Expected values)/.test(first)) return first
  return [first, ...rest.map((line) => line.trim()).filter((line) => line !== '')].slice(0, 4).join(' ')
}
