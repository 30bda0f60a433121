/**
 * Enforces `METHOD_PRIVILEGES`.
 *
 * Failure model: a denial does not depend on whether the object exists. Every catalog that a method reads is checked first,
 * so an alias that moves during the call cannot lead it to another user's table. A node refreshes its copies of the
 * catalog and the grants separately, and checks a privilege only when names refer to the same objects in both.
 */

import assert from 'node:assert/strict'
import { storageError } from '../../../base/errors/errors.ts'
import { levelOf } from '../../../state/auth/privileges.ts'
import { rightsOf } from '../../../state/auth/rights.ts'
import type { TablesChange } from '../../../state/tables/catalog/change.ts'
import { type Tables, tableNamed } from '../../../state/tables/catalog/tables.ts'
import { PermissionDenied } from '../../../state/tables/refusals/request-error.ts'
import { objectOf } from './audit-calls.ts'
import { type Action, type Call, databaseOf, type NamedObjects } from './call.ts'
import { ADMIN, METHOD_PRIVILEGES, type Requirement } from './method-privileges.ts'

const READS_MAX = 16

/** Returns an action that runs `method` only if the caller has the privilege of the method `name`. */
export function authorized<Request extends NamedObjects, Result>(
  name: string,
  method: Action<Request, Result>,
): Action<Request, Result> {
  return (call, request) => {
    if (call.principal.permissions.isAdmin) return method(call, request)
    const { known } = call.catalog
    const catalog = new CheckedCatalog(
      call,
      name,
      request,
      isAuthorized(call, name, request, known) ? known : null,
    )
    return catalog.hasPassed && !requirementOf(name).forwardsName
      ? method({ ...call, catalog }, request)
      : callAfterReading(name, method, { ...call, catalog }, request)
  }
}

/** Whether this node's copy of the grants allows the call on `tables`. It neither rereads them nor audits a denial. */
export function isAuthorized(call: Call, name: string, request: NamedObjects, tables: Tables): boolean {
  if (call.principal.permissions.isAdmin) return true
  return agreesWithGrants(call, tables) && meets(call, name, request, tables)
}

function requirementOf(name: string): Requirement {
  return METHOD_PRIVILEGES.get(name) ?? ADMIN
}

function meets({ principal, database }: Call, name: string, request: NamedObjects, tables: Tables): boolean {
  return (
    principal.status !== 'revoked' &&
    requirementOf(name).isMet(
      { principal, rights: rightsOf(principal.permissions), tables, database },
      request,
    )
  )
}

async function callAfterReading<Request extends NamedObjects, Result>(
  name: string,
  method: Action<Request, Result>,
  call: Call & { readonly catalog: CheckedCatalog },
  request: Request,
): Promise<Result> {
  const { catalog } = call
  // Reread before denying: the grant or the alias may have just been created through another node.
  if (!catalog.hasPassed) await catalog.reread()
  if (!requirementOf(name).forwardsName) return method(call, request)
  const found = tableNamed(await catalog.read(), databaseOf(call, request), request.name)
  if (found !== null) catalog.restrictChangesTo(found.id)
  return method(
    { ...call, authorizedId: found?.id ?? null },
    found === null ? request : { ...request, name: found.name },
  )
}

/** Whether every name refers to the same object in this catalog as in this node's copy of the grants. */
function agreesWithGrants({ access: { state } }: Call, { version, accessRevision = 0 }: Tables): boolean {
  return state.revision >= accessRevision && version >= (state.catalogVersion ?? 0)
}

/** Returns only catalogs on which the call is authorized. */
class CheckedCatalog {
  readonly #call: Call
  readonly #method: string
  readonly #request: NamedObjects
  #checked: Tables | null
  #tableId: number | undefined

  /** `checked` is a catalog that has already passed the privilege check. */
  constructor(call: Call, method: string, request: NamedObjects, checked: Tables | null) {
    this.#call = call
    this.#method = method
    this.#request = request
    this.#checked = checked
  }

  get hasPassed(): boolean {
    return this.#checked !== null
  }

  /**
   * The local catalog. While it is inconsistent with the local grants, returns the last catalog that passed the privilege
   * check.
   */
  get known(): Tables {
    this.#check(this.#call.catalog.known)
    return this.#checked ?? assert.fail('the call was not authorized')
  }

  get isLeaseInDoubt(): boolean {
    return this.#call.catalog.isLeaseInDoubt
  }

  readNow(): Tables | null {
    const tables = this.#call.catalog.readNow()
    return tables !== null && this.#check(tables) ? tables : null
  }

  async read(): Promise<Tables> {
    const tables = await this.#call.catalog.read()
    return this.#check(tables) ? tables : this.reread()
  }

  /** Reads both the catalog and the grants linearizably. They disagree only if a change commits between the two reads. */
  async reread(): Promise<Tables> {
    const { catalog, access } = this.#call
    for (let reads = 0; reads < READS_MAX; reads++) {
      const [tables] = await Promise.all([catalog.read(), access.read()])
      if (this.#check(tables)) return tables
    }
    throw storageError('overloaded', {
      message: 'tables and grants keep changing, so the privileges could not be checked',
    })
  }

  restrictChangesTo(tableId: number): void {
    this.#tableId = tableId
  }

  change(change: TablesChange): Promise<Tables> {
    return this.#call.catalog.change(change, this.#tableId)
  }

  allocateIds(count: number, minRowId?: number): Promise<number> {
    return this.#call.catalog.allocateIds(count, minRowId)
  }

  /**
   * Checks the privilege on `tables`, and throws if it is missing. Returns false if the catalog and the grants are
   * inconsistent.
   */
  #check(tables: Tables): boolean {
    if (tables === this.#checked) return true
    if (!agreesWithGrants(this.#call, tables)) return false
    if (!meets(this.#call, this.#method, this.#request, tables))
      throw denial(this.#call, this.#method, this.#request)
    this.#checked = tables
    return true
  }
}

/** Builds the permission error. Its message starts like Milvus', because applications match on that prefix. */
function denial(call: Call, action: string, request: NamedObjects): PermissionDenied {
  const { privilege, note } = requirementOf(action)
  const { access, principal, origin } = call
  const { database, target } = objectOf(call, request)
  access.audit({ user: principal.name, origin, action, target, outcome: 'denied' })
  if (privilege === 'admin')
    return new PermissionDenied({ kind: 'adminRequired', user: principal.name, action })
  const missing = privilege === 'login' ? action : privilege
  const scope =
    privilege !== 'login' && levelOf(privilege) === 'Cluster'
      ? '; it must be granted on all databases (*)'
      : ''
  const advice = note === undefined ? scope : `; see ${action} in docs/reference/privileges.md`
  return new PermissionDenied({
    kind: 'privilegeRequired',
    user: principal.name,
    privilege: missing,
    database,
    advice,
  })
}
