/** Users as ACL LIST and ACL GETUSER show them. Stored hashes are salted and secret, so a placeholder stands for each. */

import type { ByteString } from '../../base/bytes.ts'
import { type AccessState, DEFAULT_USER, ROOT_USER, type User } from '../../state/auth/model.ts'
import type { Reply } from '../../state/keys/reply.ts'
import { channelRules, commandRules, keyRules, type Selector } from './selector.ts'
import { parseStoredRules, printRules, type UserRules } from './user-rules.ts'

export type ShownUser = Pick<User, 'name' | 'isEnabled' | 'isPasswordless' | 'redisRules' | 'roles'> & {
  readonly passwordCount: number
}

const PLACEHOLDER = 'redacted'

/** The built-in and the stored users, sorted by name. */
export function shownUsers(state: AccessState, hasPassword: boolean): readonly ShownUser[] {
  const builtIn = [DEFAULT_USER, ROOT_USER].map((name) => ({
    name,
    isEnabled: true,
    isPasswordless: !hasPassword,
    passwordCount: hasPassword ? 1 : 0,
    redisRules: ['~*', '&*', '+@all'],
    roles: [],
  }))
  const stored = state.users.map((user) => ({ ...user, passwordCount: user.credentials.hashes.length }))
  return [...builtIn, ...stored].sort((left, right) => (left.name < right.name ? -1 : 1))
}

export function userLine(user: ShownUser): ByteString {
  const rules = parseStoredRules(user.redisRules)
  const passwords = passwordsOf(user).map((password) => `#${password}`)
  const roles = user.roles.map((role) => `role:${role}`)
  return ['user', user.name, ...flagsOf(user, rules), ...passwords, ...printRules(rules), ...roles].join(' ')
}

/** `roles` appears only for a user that has some, so that other replies equal those of Redis. */
export function userReply(user: ShownUser): Reply {
  const rules = parseStoredRules(user.redisRules)
  const selectors = rules.selectors.map((each): Reply => ({ kind: 'map', entries: selectorFields(each) }))
  return {
    kind: 'map',
    entries: [
      ['flags', { kind: 'set', members: flagsOf(user, rules) }],
      ['passwords', passwordsOf(user)],
      ...selectorFields(rules.root),
      ['selectors', selectors],
      ...(user.roles.length === 0 ? [] : [['roles', user.roles] as const]),
    ],
  }
}

function flagsOf({ isEnabled, isPasswordless }: ShownUser, { skipsSanitizing }: UserRules): ByteString[] {
  const sanitizing = skipsSanitizing ? 'skip-sanitize-payload' : 'sanitize-payload'
  return [isEnabled ? 'on' : 'off', ...(isPasswordless ? ['nopass'] : []), sanitizing]
}

function passwordsOf({ passwordCount }: ShownUser): ByteString[] {
  return Array.from({ length: passwordCount }, () => PLACEHOLDER)
}

function selectorFields(selector: Selector): (readonly [Reply, Reply])[] {
  return [
    ['commands', commandRules(selector).join(' ')],
    ['keys', keyRules(selector).join(' ')],
    ['channels', channelRules(selector).join(' ')],
  ]
}
