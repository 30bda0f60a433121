/**
 * Enforces `METHOD_PRIVILEGES`.
 *
 * Failure model: a denial does not depend on whether the object exists. Every catalog that a method reads is checked first,
 * so an alias that moves during the call cannot lead it to another user's collection. A node refreshes its copies of the
 * catalog and the grants separately, and checks a privilege only when names refer to the same objects in both.
 */

import assert from 'node:assert/strict'
import { storageError } from '../../../base/errors/errors.ts'
import { levelOf } from '../../../milvus/rbac/privileges.ts'
import { rightsOf } from '../../../milvus/rbac/rights.ts'
import type { CollectionsChange } from '../../../state/tables/catalog/change.ts'
import { type Collections, collectionNamed } from '../../../state/tables/catalog/collections.ts'
import { adminRequired, privilegeRequired } from '../../../state/tables/request/messages.ts'
import { PermissionDenied } from '../../../state/tables/request/request-error.ts'
import { objectOf } from './audit-calls.ts'
import { type Action, type Call, databaseOf, type OfCollection } from './call.ts'
import { ADMIN, METHOD_PRIVILEGES, type Requirement } from './method-privileges.ts'

const READS_MAX = 16

/** Returns an action that runs `method` only if the caller has the privilege of the method `name`. */
export function authorized<Request, Result>(
  name: string,
  method: Action<Request, Result>,
): Action<Request, Result> {
  return (call, request) =>
    call.principal.permissions.isAdmin ? method(call, request) : callAuthorized(name, method, call, request)
}

/** Whether this node's copy of the grants allows the call on `collections`. It neither rereads them nor audits a denial. */
export function isAuthorized(call: Call, name: string, request: unknown, collections: Collections): boolean {
  if (call.principal.permissions.isAdmin) return true
  return (
    agreesWithGrants(call, collections) &&
    meets(call, METHOD_PRIVILEGES.get(name) ?? ADMIN, request, collections)
  )
}

function meets(
  { principal, database }: Call,
  requirement: Requirement,
  request: unknown,
  collections: Collections,
): boolean {
  return (
    principal.status !== 'revoked' &&
    requirement.isMet(
      { principal, rights: rightsOf(principal.permissions), collections, database },
      request as never,
    )
  )
}

async function callAuthorized<Request, Result>(
  name: string,
  method: Action<Request, Result>,
  call: Call,
  request: Request,
): Promise<Result> {
  const { catalog } = call
  const requirement = METHOD_PRIVILEGES.get(name) ?? ADMIN
  const isMet = (collections: Collections): boolean => meets(call, requirement, request, collections)
  const requireMet = (collections: Collections): void => {
    if (!isMet(collections)) throw denial(call, name, requirement, request)
  }
  const checked = new CheckedCatalog(call, requireMet)
  const { known } = catalog
  if (agreesWithGrants(call, known) && isMet(known)) checked.accept(known)
  // Reread before denying: the grant or the alias may have just been created through another node.
  else await checked.reread()
  if (!requirement.forwardsName) return method({ ...call, catalog: checked }, request)
  const named = request as Request & OfCollection
  const found = collectionNamed(await checked.read(), databaseOf(call, named), named.collection_name)
  if (found !== null) checked.restrictChangesTo(found.id)
  return method(
    { ...call, catalog: checked, authorizedId: found?.id ?? null },
    found === null ? named : { ...named, collection_name: found.name },
  )
}

/** Whether every name refers to the same object in this catalog as in this node's copy of the grants. */
function agreesWithGrants(
  { access: { state } }: Call,
  { version, accessRevision = 0 }: Collections,
): boolean {
  return state.revision >= accessRevision && version >= (state.catalogVersion ?? 0)
}

/** Returns only catalogs on which the call is authorized. */
class CheckedCatalog {
  readonly #call: Call
  /** Throws `PermissionDenied` unless the call is authorized on `collections`. */
  readonly #requireMet: (collections: Collections) => void
  #checked: Collections | null = null
  #collectionId: number | undefined

  constructor(call: Call, requireMet: (collections: Collections) => void) {
    this.#call = call
    this.#requireMet = requireMet
  }

  /**
   * The local catalog. While it is inconsistent with the local grants, returns the last catalog that passed the privilege
   * check.
   */
  get known(): Collections {
    this.#check(this.#call.catalog.known)
    return this.#checked ?? assert.fail('the call was not authorized')
  }

  readNow(): Collections | null {
    const collections = this.#call.catalog.readNow()
    return collections !== null && this.#check(collections) ? collections : null
  }

  async read(): Promise<Collections> {
    const collections = await this.#call.catalog.read()
    return this.#check(collections) ? collections : this.reread()
  }

  /** Reads both the catalog and the grants linearizably. They disagree only if a change commits between the two reads. */
  async reread(): Promise<Collections> {
    const { catalog, access } = this.#call
    for (let reads = 0; reads < READS_MAX; reads++) {
      const [collections] = await Promise.all([catalog.read(), access.read()])
      if (this.#check(collections)) return collections
    }
    throw storageError('overloaded', {
      message: 'collections and grants keep changing, so the privileges could not be checked',
    })
  }

  accept(collections: Collections): void {
    this.#checked = collections
  }

  restrictChangesTo(collectionId: number): void {
    this.#collectionId = collectionId
  }

  change(change: CollectionsChange): Promise<Collections> {
    return this.#call.catalog.change(change, this.#collectionId)
  }

  allocateIds(count: number, minRowId?: number): Promise<number> {
    return this.#call.catalog.allocateIds(count, minRowId)
  }

  /**
   * Checks the privilege on `collections`, and throws if it is missing. Returns false if the catalog and the grants are
   * inconsistent.
   */
  #check(collections: Collections): boolean {
    if (collections === this.#checked) return true
    if (!agreesWithGrants(this.#call, collections)) return false
    this.#requireMet(collections)
    this.accept(collections)
    return true
  }
}

/** Builds the permission error. Its message starts like Milvus', because applications match on that prefix. */
function denial(
  call: Call,
  action: string,
  { privilege, note }: Requirement,
  request: unknown,
): PermissionDenied {
  const { access, principal, origin } = call
  const { database, target } = objectOf(call, request)
  access.audit({ user: principal.name, origin, action, target, outcome: 'denied' })
  if (privilege === 'admin') return new PermissionDenied(adminRequired(principal.name, action))
  const missing = privilege === 'login' ? action : privilege
  const scope =
    privilege !== 'login' && levelOf(privilege) === 'Cluster'
      ? '; it must be granted on all databases (*)'
      : ''
  const advice = note === undefined ? scope : `; see ${action} in docs/reference/privileges.md`
  return new PermissionDenied(privilegeRequired(principal.name, missing, database, advice))
}
