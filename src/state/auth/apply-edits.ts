/** Applies edits to the users, roles and privilege groups, and enforces their limits. Runs in the state machine. */
import { unreachable } from '../../base/unreachable.ts'
import { isWellFormed } from './credentials.ts'
import { AccessRefused, type CommonEdit } from './edits.ts'
import {
  ACCESS_LIMITS,
  type AccessState,
  ADMIN_ROLE,
  isBuiltInUser,
  type PrivilegeGroup,
  PUBLIC_ROLE,
  type Role,
  type User,
} from './model.ts'

/** An edit as the WAL stores it: a whole user, with hashes instead of passwords. */
export type StoredEdit = CommonEdit | { readonly kind: 'putUser'; readonly user: Omit<User, 'epoch'> }

type Draft = {
  readonly revision: number
  readonly users: Map<string, User>
  readonly roles: Map<string, Role>
  readonly privilegeGroups: Map<string, PrivilegeGroup>
}

const NAME = /^[\x21-\x7e]+$/

/** Returns the next revision, or throws `AccessRefused`. */
export function applyEdits(state: AccessState, edits: readonly StoredEdit[]): AccessState {
  const draft: Draft = {
    revision: state.revision + 1,
    users: byName(state.users),
    roles: byName(state.roles),
    privilegeGroups: byName(state.privilegeGroups),
  }
  for (const edit of edits) applyEdit(draft, edit)
  requireAtMost(draft.users.size, ACCESS_LIMITS.users, 'users')
  requireAtMost(draft.roles.size, ACCESS_LIMITS.roles, 'roles')
  requireAtMost(draft.privilegeGroups.size, ACCESS_LIMITS.privilegeGroups, 'privilege groups')
  for (const user of draft.users.values()) {
    const missing = user.roles.find((role) => !draft.roles.has(role))
    if (missing !== undefined) throw new AccessRefused('roleNotFound', `role ${missing} does not exist`)
  }
  return {
    revision: draft.revision,
    users: sorted(draft.users),
    roles: sorted(draft.roles),
    privilegeGroups: sorted(draft.privilegeGroups),
  }
}

export function requireAtMost(count: number, limit: number, what: string): void {
  if (count > limit) throw new AccessRefused('limitExceeded', `the limit is ${limit} ${what}`)
}

function applyEdit(draft: Draft, edit: StoredEdit): void {
  switch (edit.kind) {
    case 'putUser':
      putUser(draft, edit.user)
      return
    case 'deleteUser':
      refuseBuiltInUser(edit.name)
      draft.users.delete(edit.name)
      return
    case 'putRole':
      putRole(draft, edit)
      return
    case 'deleteRole':
      deleteRole(draft, edit.name)
      return
    case 'putPrivilegeGroup':
      putPrivilegeGroup(draft, edit)
      return
    case 'deletePrivilegeGroup':
      draft.privilegeGroups.delete(edit.name)
      return
    default:
      unreachable(edit)
  }
}

function putUser(draft: Draft, user: Omit<User, 'epoch'>): void {
  requireName(user.name, 'user')
  refuseBuiltInUser(user.name)
  requireDescription(user.description)
  if (!isWellFormed(user.credentials)) throw new AccessRefused('invalid', 'the password hash is malformed')
  requireAtMost(user.credentials.hashes.length, ACCESS_LIMITS.passwordsPerUser, 'passwords per user')
  const roles = [...new Set(user.roles)].sort()
  requireAtMost(roles.length, ACCESS_LIMITS.rolesPerUser, 'roles per user')
  for (const role of roles) requireName(role, 'role')
  requireAtMost(user.redisRules.length, ACCESS_LIMITS.rulesPerUser, 'rules per user')
  for (const rule of user.redisRules) requireAtMost(rule.length, ACCESS_LIMITS.ruleLength, 'bytes per rule')
  const before = draft.users.get(user.name)
  const revokes = before === undefined || (before.isEnabled && !user.isEnabled)
  draft.users.set(user.name, { ...user, roles, epoch: revokes ? draft.revision : before.epoch })
}

function putRole(draft: Draft, { name, grants, description }: Role): void {
  requireName(name, 'role')
  requireDescription(description)
  if (name === ADMIN_ROLE && grants.length > 0)
    throw new AccessRefused('builtIn', 'the admin role has every privilege and takes no grants')
  requireAtMost(grants.length, ACCESS_LIMITS.grantsPerRole, 'grants per role')
  for (const { objectType, objectName, database, privilege, grantor } of grants) {
    for (const field of [objectType, objectName, database, privilege, grantor]) requireGrantField(field)
  }
  draft.roles.set(name, description === undefined ? { name, grants } : { name, grants, description })
}

function deleteRole(draft: Draft, name: string): void {
  if (name === ADMIN_ROLE || name === PUBLIC_ROLE)
    throw new AccessRefused('builtIn', `the built-in role ${name} cannot be deleted`)
  draft.roles.delete(name)
  for (const user of draft.users.values()) {
    if (user.roles.includes(name))
      draft.users.set(user.name, { ...user, roles: user.roles.filter((role) => role !== name) })
  }
}

function putPrivilegeGroup(draft: Draft, { name, privileges }: PrivilegeGroup): void {
  requireName(name, 'privilege group')
  requireAtMost(privileges.length, ACCESS_LIMITS.privilegesPerGroup, 'privileges per group')
  for (const privilege of privileges) requireGrantField(privilege)
  draft.privilegeGroups.set(name, { name, privileges })
}

function refuseBuiltInUser(name: string): void {
  if (!isBuiltInUser(name)) return
  throw new AccessRefused(
    'builtIn',
    `the built-in user ${name} cannot be changed or deleted; the password option of each node protects it`,
  )
}

function requireName(name: string, what: string): void {
  requireAtMost(name.length, ACCESS_LIMITS.nameLength, `characters per ${what} name`)
  if (!NAME.test(name))
    throw new AccessRefused(
      'invalid',
      `a ${what} name must consist of printable ASCII characters without spaces`,
    )
}

function requireDescription(description = ''): void {
  requireAtMost(description.length, ACCESS_LIMITS.descriptionLength, 'characters per description')
}

function requireGrantField(field: string): void {
  requireAtMost(field.length, ACCESS_LIMITS.grantFieldLength, 'characters per name in a grant')
}

function byName<Entry extends { readonly name: string }>(entries: readonly Entry[]): Map<string, Entry> {
  return new Map(entries.map((entry) => [entry.name, entry]))
}

function sorted<Entry extends { readonly name: string }>(entries: ReadonlyMap<string, Entry>): Entry[] {
  return [...entries.values()].sort((left, right) => (left.name < right.name ? -1 : 1))
}
