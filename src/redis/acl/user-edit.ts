/** Translates the modifiers of ACL SETUSER into an edit of the replicated user. Errors never quote a password. */

import type { ByteString } from '../../base/bytes.ts'
import { type PasswordEdit, passwordDigest, type UserEdit } from '../../state/auth/edits.ts'
import type { User } from '../../state/auth/model.ts'
import { type ErrorReply, error } from '../../state/keys/reply.ts'
import type { CommandCatalog } from '../command-catalog.ts'
import { lowerCase } from '../lower-case.ts'
import { applyUserRule, emptyRules, parseStoredRules, storedRules, type UserRules } from './user-rules.ts'

type Draft = {
  isEnabled: boolean
  readonly passwords: PasswordEdit[]
  rules: UserRules
  readonly roles: Set<string>
}

const BAD_HASH =
  'The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters'
const QUOTED_BYTES_MAX = 256

/** `current` is undefined for a new user. */
export function userEditOf(
  name: string,
  current: User | undefined,
  words: readonly ByteString[],
  catalog: CommandCatalog,
): UserEdit | ErrorReply {
  const modifiers = joinSelectors(words)
  if ('kind' in modifiers) return modifiers
  const draft: Draft = {
    isEnabled: current?.isEnabled ?? false,
    passwords: [],
    rules: parseStoredRules(current?.redisRules ?? []),
    roles: new Set(current?.roles),
  }
  for (const modifier of modifiers) {
    const problem = modifier === '' ? null : applyModifier(draft, modifier, catalog)
    if (problem !== null) return badModifier(modifier, problem)
  }
  const { isEnabled, passwords, rules, roles } = draft
  return { kind: 'putUser', name, isEnabled, passwords, redisRules: storedRules(rules), roles: [...roles] }
}

export function badModifier(modifier: ByteString, problem: string): ErrorReply {
  return error(`ERR Error in ACL SETUSER modifier '${redact(modifier)}': ${problem}`)
}

/** Returns why the modifier is invalid, or null. */
function applyModifier(draft: Draft, modifier: ByteString, catalog: CommandCatalog): string | null {
  const keyword = lowerCase(modifier)
  const [sign, rest] = [modifier[0], modifier.slice(1)]
  if (keyword === 'on' || keyword === 'off') draft.isEnabled = keyword === 'on'
  else if (keyword === 'nopass') draft.passwords.push({ kind: 'nopass' })
  else if (keyword === 'resetpass') draft.passwords.push({ kind: 'reset' })
  else if (sign === '>' || sign === '<')
    draft.passwords.push({ kind: sign === '>' ? 'add' : 'remove', sha256: passwordDigest(rest) })
  else if (sign === '#' || sign === '!') {
    if (!/^[\da-f]{64}$/.test(rest)) return BAD_HASH
    draft.passwords.push({ kind: sign === '#' ? 'add' : 'remove', sha256: rest })
  } else if (keyword.startsWith('role:')) draft.roles.add(modifier.slice('role:'.length))
  else if (keyword.startsWith('-role:')) draft.roles.delete(modifier.slice('-role:'.length))
  else if (keyword === 'reset') {
    draft.isEnabled = false
    draft.passwords.push({ kind: 'reset' })
    draft.rules = emptyRules()
    draft.roles.clear()
  } else return applyUserRule(draft.rules, modifier, catalog)
  return null
}

/** A selector may arrive as several arguments: `(+get`, `~a)`. */
function joinSelectors(words: readonly ByteString[]): readonly ByteString[] | ErrorReply {
  const modifiers: ByteString[] = []
  let open: ByteString[] = []
  for (const word of words) {
    if (open.length === 0 && !word.startsWith('(')) modifiers.push(word)
    else if (word.endsWith(')')) {
      modifiers.push([...open, word].join(' '))
      open = []
    } else open.push(word)
  }
  if (open[0] === undefined) return modifiers
  return error(`ERR Unmatched parenthesis in acl selector starting at '${redact(open[0])}'.`)
}

/** Redacts a password or hash in a modifier, also if several modifiers were sent as one argument by mistake. */
function redact(modifier: ByteString): ByteString {
  return modifier.slice(0, QUOTED_BYTES_MAX).replace(/(^|[\s(])([<>#!]).*/s, '$1$2(redacted)')
}
