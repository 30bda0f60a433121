/** The interface that the protocol gateways use to authenticate clients, check permissions and change users. `server/control/access` implements it. */
import type { ByteString } from '../../base/bytes.ts'
import type { StorageError } from '../../base/errors/errors.ts'
import type { AccessEdit } from './edits.ts'
import type { AccessState, Grant, PrivilegeGroup } from './model.ts'

export type Protocol = 'redis' | 'milvus' | 'http' | 'eraft'

/** `address` is the client's IP address without the port. Failed logins are limited per address. */
export type Origin = { readonly protocol: Protocol; readonly address: string; readonly clientName?: string }

/** An immutable snapshot. A change replaces the object, so a gateway may cache what it derives (`cachedPerPermissions`). */
export type Permissions = {
  readonly isAdmin: boolean
  readonly redisRules: readonly ByteString[]
  readonly roles: readonly string[]
  /** The grants of the user's roles and of `public`. */
  readonly grants: readonly Grant[]
  readonly privilegeGroups: readonly PrivilegeGroup[]
}

/**
 * An authenticated user. `status` and `permissions` change over time, so read them for each request; both reads take
 * constant time.
 */
export interface Principal {
  readonly name: string
  /**
   * `revoked`: the user was deleted or disabled; this status is permanent. `suspended`: the node cannot confirm that its
   * copy of the users is current, so the gateway must refuse the request with `storageError('usersUnavailable')`. Built-in
   * users are always `active`.
   */
  readonly status: 'active' | 'suspended' | 'revoked'
  readonly permissions: Permissions
}

export type Login =
  | { readonly kind: 'accepted'; readonly principal: Principal }
  /** A wrong password, or an unknown or disabled user. */
  | { readonly kind: 'denied' }
  /** The credentials were not checked, and the client may retry. The error is `tooManyLogins` or `usersUnavailable`. */
  | { readonly kind: 'unavailable'; readonly error: StorageError }

/** Logged in place of a name that matches no user, which may be a password typed into the wrong field. */
export const UNKNOWN_USER = '(unknown user)'

/** `action` names a command, RPC or route. `target` names its object. Neither may contain secrets or other arguments. */
export type AuditEvent = {
  readonly user: string
  readonly origin: Origin
  readonly action: string
  readonly target?: string
  readonly outcome: 'allowed' | 'denied' | 'failed'
}

export type ChangeRequest = {
  readonly principal: Principal
  readonly origin: Origin
  /** The action's name in the audit log, such as `ACL SETUSER`. */
  readonly action: string
}

export interface Access {
  /** This node's copy of the users and roles. It may lag behind the control group. */
  readonly state: AccessState
  /** The principal of a client without credentials: `default` if the node has no password, otherwise null. */
  readonly anonymous: Principal | null
  /** `root`, for callers inside the process. */
  readonly system: Principal

  /** Synchronous for built-in users and for credentials seen before. Never rejects. Audits the login. */
  authenticate(user: ByteString, password: ByteString, origin: Origin): Login | Promise<Login>
  /** The permissions of any user, enabled or not, for dry runs. Null if there is no such user. */
  permissionsOf(user: string): Permissions | null
  /** A linearizable read. Rejects with a `StorageError`. */
  read(): Promise<AccessState>
  /**
   * Applies the edits that `plan` derives from the current state, atomically and at most once, and audits the outcome.
   * `plan` runs again if another change commits first, and may throw. The caller checks the principal's permission
   * immediately before the call; the change is rejected if the user is revoked or loses the admin role while it waits.
   * Resolves with a state that includes the change. Rejects with `AccessRefused`, a `StorageError` or what `plan` threw.
   */
  change(request: ChangeRequest, plan: (state: AccessState) => readonly AccessEdit[]): Promise<AccessState>
  /** Calls `listener` after principals have changed, including suspension and its end. Returns the unsubscribe function. */
  subscribe(listener: () => void): () => void
  /** Records an administrative action or a denied request. */
  audit(event: AuditEvent): void
}

/** Memoizes `compile`, so that a permission check costs one lookup. */
export function cachedPerPermissions<Compiled extends object>(
  compile: (permissions: Permissions) => Compiled,
): (permissions: Permissions) => Compiled {
  const cache = new WeakMap<Permissions, Compiled>()
  return (permissions) => {
    let compiled = cache.get(permissions)
    if (compiled === undefined) {
      compiled = compile(permissions)
      cache.set(permissions, compiled)
    }
    return compiled
  }
}
