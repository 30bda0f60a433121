/**
 * Authenticates a call and enforces `METHOD_PRIVILEGES`.
 *
 * Failure model: a denial does not depend on whether the object exists. Every catalog that a method reads is checked first,
 * so an alias that moves during the call cannot lead it to another user's collection.
 */
import { Buffer } from 'node:buffer'
import type { Access, Login, Origin } from '../../../auth/access.ts'
import { levelOf } from '../../../milvus/rbac/privileges.ts'
import { rightsOf } from '../../../milvus/rbac/rights.ts'
import { PermissionDenied } from '../../../milvus/status.ts'
import { type Collections, collectionNamed } from '../../../vector/catalog/collections.ts'
import { type Call, databaseOf, type Method, type OfCollection } from '../call.ts'
import { objectOf } from './audit-calls.ts'
import { ADMIN, METHOD_PRIVILEGES, type Requirement } from './method-privileges.ts'

/** `authorization` is base64 of `user:password`. */
export function logIn(
  access: Access,
  authorization: string | undefined,
  origin: Origin,
): Login | Promise<Login> {
  if (!authorization) {
    const principal = access.anonymous
    return principal === null ? { kind: 'denied' } : { kind: 'accepted', principal }
  }
  const token = Buffer.from(authorization, 'base64').toString('latin1')
  const colon = token.indexOf(':')
  // A token without a colon is an API key, which must not reach the audit log as a user name.
  return access.authenticate(token.slice(0, Math.max(colon, 0)), token.slice(colon + 1), origin)
}

export function authorized(name: string, method: Method<unknown>): Method<unknown> {
  return (call, request) => callAuthorized(name, method, call, request)
}

async function callAuthorized(
  name: string,
  method: Method<unknown>,
  call: Call,
  request: unknown,
): Promise<object> {
  const { principal, catalog, database } = call
  const requirement = METHOD_PRIVILEGES.get(name) ?? ADMIN
  const isMet = (collections: Collections): boolean =>
    principal.status !== 'revoked' &&
    requirement.isMet(
      { principal, rights: rightsOf(principal.permissions), collections, database },
      request as never,
    )
  let checked = catalog.known
  const check = (collections: Collections): Collections => {
    if (collections !== checked && !isMet(collections)) throw denial(call, name, requirement, request)
    checked = collections
    return collections
  }
  if (!isMet(checked)) {
    // The grant or the alias may have been created a moment ago, through another node.
    ;[checked] = await Promise.all([catalog.read(), call.access.read()])
    if (!isMet(checked)) throw denial(call, name, requirement, request)
  }
  const guarded: Call = { ...call, catalog: new CheckedCatalog(catalog, check) }
  return method(
    guarded,
    requirement.forwardsName ? await withoutAlias(guarded, request as OfCollection) : request,
  )
}

class CheckedCatalog {
  readonly #catalog: Call['catalog']
  readonly #check: (collections: Collections) => Collections

  constructor(catalog: Call['catalog'], check: (collections: Collections) => Collections) {
    this.#catalog = catalog
    this.#check = check
  }

  get known(): Collections {
    return this.#check(this.#catalog.known)
  }

  read(): Promise<Collections> {
    return this.#catalog.read().then(this.#check)
  }

  change(...args: Parameters<Call['catalog']['change']>): Promise<Collections> {
    return this.#catalog.change(...args)
  }

  allocateIds(count: number, minRowId?: number): Promise<number> {
    return this.#catalog.allocateIds(count, minRowId)
  }
}

async function withoutAlias(call: Call, request: OfCollection): Promise<OfCollection> {
  const found = collectionNamed(await call.catalog.read(), databaseOf(call, request), request.collection_name)
  return found === null ? request : { ...request, collection_name: found.name }
}

/** Applications match on the beginning of Milvus' message. */
function denial(
  call: Call,
  action: string,
  { privilege, note }: Requirement,
  request: unknown,
): PermissionDenied {
  const { access, principal, origin } = call
  const { database, target } = objectOf(call, request)
  access.audit({ user: principal.name, origin, action, target, outcome: 'denied' })
  if (privilege === 'admin')
    return new PermissionDenied(
      `Privilege${action}: permission deny to ${principal.name}; it requires the admin role`,
    )
  const missing = privilege === 'login' ? action : privilege
  const scope =
    privilege !== 'login' && levelOf(privilege) === 'Cluster'
      ? '; it must be granted on all databases (*)'
      : ''
  const advice = note === undefined ? scope : `; see ${action} in docs/reference/privileges.md`
  return new PermissionDenied(
    `Privilege${missing}: permission deny to ${principal.name} in the \`${database}\` database${advice}`,
  )
}
