/** The Redis rules of a user: a root selector and additional selectors in parentheses. */
import type { ByteString } from '../../base/bytes.ts'
import { lowerCase } from '../lower-case.ts'
import { applyRule, emptySelector, type KnownCommands, type Selector, selectorRules } from './selector.ts'

export type UserRules = {
  readonly root: Selector
  readonly selectors: Selector[]
  /** The `skip-sanitize-payload` flag. It is reported but has no effect: RESTORE validates every payload. */
  skipsSanitizing: boolean
}

export function emptyRules(): UserRules {
  return { root: emptySelector(), selectors: [], skipsSanitizing: false }
}

/** Returns why the rule is invalid, or null. */
export function applyUserRule(rules: UserRules, rule: ByteString, known: KnownCommands): string | null {
  const keyword = lowerCase(rule)
  if (keyword === 'clearselectors') rules.selectors.length = 0
  else if (keyword === 'sanitize-payload' || keyword === 'skip-sanitize-payload')
    rules.skipsSanitizing = keyword !== 'sanitize-payload'
  else if (rule.startsWith('(') && rule.endsWith(')')) {
    const selector = emptySelector()
    for (const word of rule.slice(1, -1).split(/[ \t-\r]+/)) {
      const problem = word === '' ? null : applyRule(selector, word, known)
      if (problem !== null) return problem
    }
    rules.selectors.push(selector)
  } else return applyRule(rules.root, rule, known)
  return null
}

/** The rules as ACL LIST prints them after the flags and passwords. */
export function printRules({ root, selectors }: UserRules): ByteString[] {
  return [...selectorRules(root), ...selectors.map((selector) => `(${selectorRules(selector).join(' ')})`)]
}

export function storedRules(rules: UserRules): ByteString[] {
  // Store `%RW~*` explicitly: `%RW~* ~a` would print as `~* ~a`, which does not parse.
  const selectors = [rules.root, ...rules.selectors]
  const [root, ...others] = selectors.map((selector) =>
    selectorRules(selector).map((rule) => (rule === '~*' && !selector.hasAllKeys ? '%RW~*' : rule)),
  )
  const flags = rules.skipsSanitizing ? ['skip-sanitize-payload'] : []
  return [...flags, ...(root as ByteString[]), ...others.map((words) => `(${words.join(' ')})`)]
}

/**
 * Parses stored rules. If this release cannot parse one of them, the user gets no permissions, because that rule might be a
 * restriction.
 */
export function parseStoredRules(stored: readonly ByteString[]): UserRules {
  const rules = emptyRules()
  return stored.every((rule) => applyUserRule(rules, rule, null) === null) ? rules : emptyRules()
}
