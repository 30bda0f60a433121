/** The changes that a gateway requests of users, roles and privilege groups. */
import { createHash } from 'node:crypto'
import type { ByteString } from '../../base/bytes.ts'
import type { Credentials, PrivilegeGroup, Role } from './model.ts'

/** Applied in order. `sha256` is `passwordDigest` of a password, which is also what Redis' `#` and `!` rules carry. */
export type PasswordEdit =
  /** Also clears `isPasswordless`. */
  | { readonly kind: 'add'; readonly sha256: string }
  /** Refused with `passwordNotFound` if the user does not have it. */
  | { readonly kind: 'remove'; readonly sha256: string }
  /** Removes all passwords and clears `isPasswordless`. */
  | { readonly kind: 'reset' }
  /** Removes all passwords and sets `isPasswordless`. */
  | { readonly kind: 'nopass' }
  /** Replaces all passwords with hashes from a backup. */
  | { readonly kind: 'import'; readonly credentials: Credentials }

/**
 * Creates or updates a user. Absent fields keep their values. By default, a new user is disabled and has no passwords, roles
 * or rules.
 */
export type UserEdit = {
  readonly kind: 'putUser'
  readonly name: string
  readonly isEnabled?: boolean
  readonly passwords?: readonly PasswordEdit[]
  readonly redisRules?: readonly ByteString[]
  readonly roles?: readonly string[]
  readonly description?: string
}

/** Deleting an absent entry does nothing. Deleting a role also removes it from its users. */
export type CommonEdit =
  | { readonly kind: 'deleteUser'; readonly name: string }
  | ({ readonly kind: 'putRole' } & Role)
  | { readonly kind: 'deleteRole'; readonly name: string }
  | ({ readonly kind: 'putPrivilegeGroup' } & PrivilegeGroup)
  | { readonly kind: 'deletePrivilegeGroup'; readonly name: string }

export type AccessEdit = UserEdit | CommonEdit

export type AccessRefusal = 'invalid' | 'builtIn' | 'roleNotFound' | 'passwordNotFound' | 'limitExceeded'

/** The whole change was rejected. The message is suitable for returning to the client. */
export class AccessRefused extends Error {
  readonly kind: AccessRefusal

  constructor(kind: AccessRefusal, message: string) {
    super(message)
    this.kind = kind
  }
}

/** SHA-256 in lower-case hexadecimal. */
export function passwordDigest(password: ByteString): string {
  return createHash('sha256').update(password, 'latin1').digest('hex')
}
