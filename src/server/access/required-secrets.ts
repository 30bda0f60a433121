/**
 * Remembers that a data directory was used with a password or a backup key, so that a start without the secret opens nothing.
 * Each record is an empty file (docs/internals/formats/identity.md#required-secrets), which corruption cannot turn into a permission.
 */
import { type StorageError, storageError } from '../../base/errors/errors.ts'
import type { Disk } from '../../env/disk.ts'
import type { Logger } from '../../env/logger.ts'
import type { NodeOptions } from '../node-options.ts'

const PASSWORD_REQUIRED_FILE = 'password.required'
export const BACKUP_KEY_REQUIRED_FILE = 'backup-key.required'

type SecretsWorld = { readonly disk: Disk; readonly logger: Logger }

export type PasswordOptions = Pick<
  NodeOptions,
  'password' | 'allowsNoPassword' | 'hasClientPorts' | 'isStandalone'
>

/** Whether the node would let any process in, although the operator has not asked for that. */
export function servesWithoutPassword(options: PasswordOptions): boolean {
  const hasPorts = options.hasClientPorts !== false || options.isStandalone !== true
  return hasPorts && options.password === null && options.allowsNoPassword !== true
}

/**
 * Records the node's secrets, and throws if the password is missing. Returns the options with `backup.isKeyMissing`. Call it once the
 * identity exists, because a directory with other files does not count as empty.
 */
export async function requireSecrets(world: SecretsWorld, options: NodeOptions): Promise<NodeOptions> {
  // A CLI command has neither secret of the directory's owner. It uses a random password of its own, and writes no backups.
  if (options.isOffline === true) return options
  const { password, allowsNoPassword = false, backup } = options
  const hadPassword = await remember(world, PASSWORD_REQUIRED_FILE, password !== null, allowsNoPassword)
  if (hadPassword && servesWithoutPassword(options)) throw passwordMissingError('has had a password')
  if (backup === undefined) return options
  const { key, allowsUnencrypted = false } = backup
  const hadKey = await remember(world, BACKUP_KEY_REQUIRED_FILE, key !== null, allowsUnencrypted)
  return { ...options, backup: { ...backup, isKeyMissing: hadKey && key === null && !allowsUnencrypted } }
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

/** Creates the file if the secret is set, and otherwise removes it if the secret is waived. Returns whether it existed. */
async function remember(
  { disk, logger }: SecretsWorld,
  name: string,
  isSet: boolean,
  isWaived: boolean,
): Promise<boolean> {
  const existed = await disk.exists(name)
  if (isSet ? existed : !(existed && isWaived)) return existed
  try {
    await (isSet ? (await disk.open(name, 'create')).close() : disk.remove(name))
    await disk.syncDirectory('')
  } catch (error) {
    // A node must start on a full disk, so that it can free space.
    logger.warning(`updating the file ${name} failed; the next start tries again`, { error })
  }
  return existed
}
