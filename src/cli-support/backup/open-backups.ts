/** Resolves the backup location and encryption key, for commands that access the object store directly. */
import { storageError } from '../../base/errors/errors.ts'
import { loadBackupKey } from '../../runtime/options/load-options.ts'
import { withSource } from '../../runtime/restore/open-source.ts'
import { isBackupName } from '../../server/backup/format/backup-name.ts'
import { listBackups } from '../../server/backup/format/backup-objects.ts'
import { type Manifest } from '../../server/backup/format/manifest.ts'
import { byCluster } from '../../server/backup/format/retention-rules.ts'
import type { RunSource } from '../../server/backup/objects/run-reader.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../command-context.ts'
import { reportError } from '../report-error.ts'
import { loadSettings } from '../target/settings.ts'
import { storeUrl } from '../target/store-location.ts'
import type { StoreFlags } from './backup-flags.ts'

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
  return withSource(url, await loadBackupKey(settings), (source) => work(source, url))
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

export function checkName(name: string): string {
  if (isBackupName(name)) return name
  throw storageError('backupNotFound', { message: `${name} is not a valid backup name` })
}

/** Returns the exit code of a command. `run` says whether it succeeded. */
export async function attempt(
  what: string,
  context: CommandContext,
  run: () => Promise<boolean>,
): Promise<number> {
  try {
    return (await run()) ? EXIT_OK : EXIT_FAILED
  } catch (thrown) {
    reportError(context, what, thrown)
    return EXIT_FAILED
  }
}
