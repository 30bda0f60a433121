/**
 * Remembers that a data directory was used with a password or a backup key, so that a start without the secret opens nothing.
 * Each record is an empty file (docs/internals/formats/identity.md#required-secrets), which corruption cannot turn into a permission.
 */
import { type StorageError, storageError } from '../../../base/errors/errors.ts'
import type { Disk } from '../../../env/disk.ts'
import type { Logger } from '../../../env/logger.ts'

export const PASSWORD_REQUIRED_FILE = 'password.required'
export const BACKUP_KEY_REQUIRED_FILE = 'backup-key.required'

type SecretsWorld = { readonly disk: Disk; readonly logger: Logger }

export type PasswordOptions = {
  readonly password: string | null
  readonly allowsNoPassword?: boolean
  readonly hasClientPorts?: boolean
  readonly isStandalone?: boolean
}

type SecretOptions = PasswordOptions & {
  readonly isOffline?: boolean
  readonly backup?: { readonly key: object | null; readonly allowsUnencrypted?: boolean }
}

/** Whether the node would let any process in, although the operator has not asked for that. */
export function servesWithoutPassword(options: PasswordOptions): boolean {
  const hasPorts = options.hasClientPorts !== false || options.isStandalone !== true
  return hasPorts && options.password === null && options.allowsNoPassword !== true
}

export type CheckedSecrets<Options> = {
  /** The node's options, with `backup.isKeyMissing`. */
  readonly options: Options
  /**
   * Records the secrets in the directory. Call it once the node has a cluster, and before it stores data: a directory that failed to join
   * has nothing to protect, and may be started next with other secrets.
   */
  readonly record: () => Promise<void>
}

/** Throws if the password is missing. */
export async function requireSecrets<Options extends SecretOptions>(
  world: SecretsWorld,
  options: Options,
): Promise<CheckedSecrets<Options>> {
  // A CLI command has neither secret of the directory's owner. It uses a random password of its own, and writes no backups.
  if (options.isOffline === true) return { options, record: async () => {} }
  const { password, allowsNoPassword = false, backup } = options
  const { key = null, allowsUnencrypted = false } = backup ?? {}
  const hadPassword = await world.disk.exists(PASSWORD_REQUIRED_FILE)
  if (hadPassword && servesWithoutPassword(options)) throw passwordMissingError('has had a password')
  const hadKey = backup !== undefined && (await world.disk.exists(BACKUP_KEY_REQUIRED_FILE))
  const isKeyMissing = hadKey && key === null && !allowsUnencrypted
  const needsPassword = password !== null || (hadPassword && !allowsNoPassword)
  const needsKey = key !== null || isKeyMissing
  return {
    options: backup === undefined ? options : { ...options, backup: { ...backup, isKeyMissing } },
    record: async () => {
      if (needsPassword !== hadPassword) await setRequired(world, PASSWORD_REQUIRED_FILE, needsPassword)
      if (needsKey !== hadKey) await setRequired(world, BACKUP_KEY_REQUIRED_FILE, needsKey)
    },
  }
}

export function passwordMissingError(
  reason: 'has had a password' | 'has users',
  subject = 'the data directory',
): StorageError {
  return storageError('unsafeExposure', {
    message: `${subject} ${reason}, but no password is set: every client would be an administrator`,
    hint: 'Set password-file, password or HOLDFAST_PASSWORD. To serve without a password, set allow-no-password (HOLDFAST_ALLOW_NO_PASSWORD=true).',
  })
}

/** Creates or removes the file. */
async function setRequired({ disk, logger }: SecretsWorld, name: string, isRequired: boolean): Promise<void> {
  try {
    await (isRequired ? (await disk.open(name, 'create')).close() : disk.remove(name))
    await disk.syncDirectory('')
  } catch (error) {
    // A node must start on a full disk, so that it can free space.
    logger.warning(`updating the file ${name} failed; the next start tries again`, { error })
  }
}
