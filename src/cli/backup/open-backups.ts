/** Where the backups are and with which key, for the commands that work on the object store itself. */
import { storageError } from '../../base/errors/errors.ts'
import { createNodeClock } from '../../env-node/node-clock.ts'
import { createNodeCompression } from '../../env-node/node-compression.ts'
import { createNodeRandom } from '../../env-node/node-random.ts'
import { createObjectStores } from '../../env-node/object-store/open-object-store.ts'
import { loadBackupKey } from '../../runtime/options/load-options.ts'
import { listBackups, readManifest } from '../../storage/backup/backup-objects.ts'
import { checkKey, type Manifest } from '../../storage/backup/manifest.ts'
import { byCluster } from '../../storage/backup/retention.ts'
import type { RunSource } from '../../storage/objects/run-reader.ts'
import type { CommandContext } from '../command-context.ts'
import { loadSettings } from '../target/settings.ts'
import { storeUrl } from '../target/store-location.ts'
import type { StoreFlags } from './backup-flags.ts'

/** Runs `work` on the store and closes it, whatever comes of it. */
export async function withBackups<Result>(
  flags: StoreFlags,
  context: CommandContext,
  work: (source: RunSource, url: string) => Promise<Result>,
): Promise<Result> {
  const { config, from, keyFile } = flags
  const location = from === undefined ? { 'backup-to': undefined } : {}
  const settings = await loadSettings(
    { config, ...location, 'backup-key': undefined, 'backup-key-file': keyFile },
    context,
  )
  const url = from === undefined ? settings.values['backup-to'] : storeUrl(from, context)
  if (url === null) {
    throw storageError('invalidConfiguration', {
      message: 'no backup location is set',
      hint: 'Use --from, HOLDFAST_BACKUP_TO, or --config with a file that sets backup-to.',
    })
  }
  const key = await loadBackupKey(settings)
  const store = await createObjectStores({ clock: createNodeClock(), random: createNodeRandom() }).open(url)
  try {
    return await work({ store, codec: { compression: createNodeCompression(), key } }, url)
  } finally {
    await store.close()
  }
}

/** The newest, or the newest that was made at `atMs` or before, if all there are one cluster's. */
export async function newestBackup(source: RunSource, atMs: number): Promise<string> {
  const [newest, ...others] = await newestBackups(source, atMs)
  if (newest !== undefined && others.length === 0) return newest
  throw storageError('invalidConfiguration', {
    message: `several clusters have backups in ${source.store.location}; their newest ones are ${[newest, ...others].join(' and ')}`,
    hint: 'holdfast backup list shows the cluster of each backup. Choose one with --name.',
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
    message: `there is no backup in ${store.location}${atMs === Number.POSITIVE_INFINITY ? '' : ' at or before that time'}`,
  })
}

/** With its key checked: nothing of it can look damaged because the key is another. */
export async function openBackup({ store, codec }: RunSource, name: string): Promise<Manifest> {
  const { manifest, bytes } = await readManifest(store, name)
  checkKey(manifest, bytes, codec.key)
  return manifest
}
