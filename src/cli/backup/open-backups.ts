/** Where the backups are and with which key, for the commands that work on the object store itself. */
import { storageError } from '../../base/errors.ts'
import { createNodeClock } from '../../env-node/node-clock.ts'
import { createNodeCompression } from '../../env-node/node-compression.ts'
import { createNodeRandom } from '../../env-node/node-random.ts'
import { createObjectStores } from '../../env-node/object-store/open-object-store.ts'
import { readBackupKey } from '../../runtime/options/load-options.ts'
import { listBackups, readManifest } from '../../storage/backup/backup-objects.ts'
import { checkKey, type Manifest } from '../../storage/backup/manifest.ts'
import { byCluster } from '../../storage/backup/retention.ts'
import { BackupKey } from '../../storage/objects/backup-key.ts'
import type { RunSource } from '../../storage/objects/run-reader.ts'
import type { CommandContext } from '../command-context.ts'
import type { StoreFlags } from './backup-flags.ts'

/** Runs `work` on the store and closes it, whatever comes of it. */
export async function withBackups<Result>(
  flags: StoreFlags,
  context: CommandContext,
  work: (source: RunSource) => Promise<Result>,
): Promise<Result> {
  const url = flags.from ?? context.environment['HOLDFAST_BACKUP_TO']
  if (url === undefined || url === '') {
    throw storageError('invalidConfiguration', {
      message: 'it is not said where the backups are',
      hint: 'Say it with --from URL or HOLDFAST_BACKUP_TO.',
    })
  }
  const key = await findKey(flags, context)
  const store = await createObjectStores({ clock: createNodeClock(), random: createNodeRandom() }).open(url)
  try {
    return await work({ store, codec: { compression: createNodeCompression(), key } })
  } finally {
    await store.close()
  }
}

async function findKey(flags: StoreFlags, { environment }: CommandContext): Promise<BackupKey | null> {
  const path = flags.keyFile ?? environment['HOLDFAST_BACKUP_KEY_FILE'] ?? ''
  if (path !== '') return readBackupKey(path)
  const text = environment['HOLDFAST_BACKUP_KEY'] ?? ''
  if (text === '') return null
  const key = BackupKey.parse(text)
  if (key !== null) return key
  throw storageError('invalidConfiguration', {
    message: 'HOLDFAST_BACKUP_KEY is no key: a key is 64 hexadecimal digits',
    hint: 'Give the key the backup was made with.',
  })
}

/** The newest, or the newest that was made at `atMs` or before, if all there are one cluster's. */
export async function newestBackup(source: RunSource, atMs: number): Promise<string> {
  const [newest, ...others] = await newestBackups(source, atMs)
  if (newest !== undefined && others.length === 0) return newest
  throw storageError('invalidConfiguration', {
    message: `several clusters have backups in ${source.store.location}; their newest ones are ${[newest, ...others].join(' and ')}`,
    hint: 'holdfast backup list shows whose they are. Choose one with --name.',
  })
}

/** Of each cluster that has any. Fails when there is none at all. */
export async function newestBackups(
  { store }: RunSource,
  atMs = Number.POSITIVE_INFINITY,
): Promise<readonly string[]> {
  const found = (await listBackups(store)).filter(({ madeMs }) => madeMs <= atMs)
  const newest = [...byCluster(found).values()].flatMap((backups) => backups.slice(-1))
  if (newest.length > 0) return newest.map(({ name }) => name)
  throw storageError('backupNotFound', {
    message: `there is no backup in ${store.location}${atMs === Number.POSITIVE_INFINITY ? '' : ' that is so old'}`,
  })
}

/** With its key checked: nothing of it can look damaged because the key is another. */
export async function openBackup({ store, codec }: RunSource, name: string): Promise<Manifest> {
  const { manifest, bytes } = await readManifest(store, name)
  checkKey(manifest, bytes, codec.key)
  return manifest
}
