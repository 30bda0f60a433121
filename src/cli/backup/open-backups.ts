/** Resolves the backup location and encryption key, for commands that access the object store directly. */
import { storageError } from '../../base/errors/errors.ts'
import { createNodeClock } from '../../env-node/node-clock.ts'
import { createNodeCompression } from '../../env-node/node-compression.ts'
import { createNodeRandom } from '../../env-node/node-random.ts'
import { createObjectStores } from '../../env-node/object-store/open-object-store.ts'
import { loadBackupKey } from '../../runtime/options/load-options.ts'
import { headsOf, readFamily } from '../../server/backup/succession.ts'
import { listBackups, readManifest } from '../../storage/backup/backup-objects.ts'
import { checkKey, type Manifest } from '../../storage/backup/manifest.ts'
import { byCluster, type StoredBackup } from '../../storage/backup/retention.ts'
import type { RunSource } from '../../storage/objects/run-reader.ts'
import type { CommandContext } from '../command-context.ts'
import { loadSettings } from '../target/settings.ts'
import { storeUrl } from '../target/store-location.ts'
import type { StoreFlags } from './backup-flags.ts'
import { describeChoices, lineageOf } from './lineage.ts'

/** Runs `work` on the store, and always closes it afterwards. */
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

/**
 * The ID of the cluster that has a backup at or before `atMs`. Of several, it is `wanted`, or else the one that has superseded
 * the others. Throws if there is no such cluster.
 */
export async function chooseCluster(
  source: RunSource,
  backups: readonly StoredBackup[],
  atMs: number,
  wanted: string | undefined,
): Promise<string> {
  const { store } = source
  const clusters = new Set(byCluster(backups.filter(({ madeMs }) => madeMs <= atMs)).keys())
  const [only, ...others] = [...clusters].filter((id) => id === (wanted ?? id))
  if (only === undefined) {
    const parent = wanted === undefined ? null : lineageOf(backups, wanted).parent
    const whose = wanted === undefined ? '' : ` of cluster ${wanted}`
    throw storageError('backupNotFound', {
      message: `there is no backup${whose} in ${store.location}${atMs === Number.POSITIVE_INFINITY ? '' : ' at or before that time'}`,
      ...(parent && { hint: `For times before ${parent.time}, use --cluster ${parent.clusterId}.` }),
    })
  }
  if (others.length === 0) return only
  const ids = new Set<string>()
  for (const id of clusters) {
    const family = (await readFamily(source, backups, id)).filter((one) => clusters.has(one.id))
    for (const one of family) clusters.delete(one.id)
    for (const head of headsOf(family)) ids.add(head.id)
  }
  if (ids.size === 1) return [...ids][0] as string
  throw storageError('invalidConfiguration', {
    message: `several clusters have backups in ${store.location}; choose ${describeChoices(backups, [...ids])}`,
    hint: 'holdfast backup history shows what each can restore. --name restores one backup alone.',
  })
}

/** The newest backup of each cluster, or only of `wanted`. Throws if there is none. */
export async function newestBackups(
  { store }: RunSource,
  wanted: string | undefined,
): Promise<readonly Manifest[]> {
  const newest = [...byCluster(await listBackups(store))].flatMap(([id, own]) =>
    id === (wanted ?? id) ? (own.at(-1)?.manifest ?? []) : [],
  )
  if (newest.length > 0) return newest
  const whose = wanted === undefined ? '' : ` of cluster ${wanted}`
  throw storageError('backupNotFound', { message: `there is no backup${whose} in ${store.location}` })
}

/** Checks the encryption key first, so that a wrong key is not reported as corruption. */
export async function openBackup({ store, codec }: RunSource, name: string): Promise<Manifest> {
  const { manifest, bytes } = await readManifest(store, name)
  checkKey(manifest, bytes, codec.key)
  return manifest
}
