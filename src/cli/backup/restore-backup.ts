/** `holdfast backup restore`: restores into an empty data directory, or its keys or one collection into a running cluster. */
import { storageError } from '../../base/errors/errors.ts'
import { showAddress } from '../../runtime/options/value-kinds.ts'
import { readBackupCollections } from '../../server/backup/backup-collections.ts'
import { restoreNode } from '../../server/backup/restore-node.ts'
import type { Manifest } from '../../storage/backup/manifest.ts'
import type { RunSource } from '../../storage/objects/run-reader.ts'
import { DEFAULT_DATABASE } from '../../vector/catalog/collections.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../command-context.ts'
import { findNode } from '../find-node.ts'
import { reportError } from '../report-error.ts'
import { qualified } from '../snapshot/render-snapshots.ts'
import { SnapshotSession } from '../snapshot/snapshot-session.ts'
import { inDataDirectory } from '../start/in-data-directory.ts'
import { counted } from '../status/render-status.ts'
import { isSet, loadSettings, startAdvice } from '../target/settings.ts'
import type { RestoreFlags } from './backup-flags.ts'
import { newestBackup, openBackup, withBackups } from './open-backups.ts'

/** The interval between progress lines. */
const LINE_MS = 10_000

export async function restoreBackup(flags: RestoreFlags, context: CommandContext): Promise<number> {
  try {
    validateOptions(flags)
    const atMs = readTime(flags.at)
    if (flags.collection !== undefined) {
      await restoreCollection(flags.collection, atMs, flags, context)
      return EXIT_OK
    }
    const text = await withBackups(flags, context, async (source) => {
      const manifest = await openBackup(source, flags.name ?? (await newestBackup(source, atMs)))
      return flags.prefix !== undefined
        ? writeKeys(source, manifest, flags, context)
        : fillDirectory(source, manifest, flags, context)
    })
    context.write(text)
    return EXIT_OK
  } catch (thrown) {
    reportError(context, 'the restore failed', thrown)
    return EXIT_FAILED
  }
}

function refuse(message: string): never {
  throw storageError('invalidConfiguration', { message, hint: 'See holdfast backup restore --help.' })
}

function validateOptions(flags: RestoreFlags): void {
  const { name, at, address, http, redis, prefix, collection } = flags
  if (collection !== undefined && prefix !== undefined)
    refuse('--collection and --prefix are mutually exclusive')
  if (
    collection === undefined &&
    ((flags.database ?? flags.to ?? flags.toDatabase) !== undefined || flags.wait === false)
  )
    refuse('--database, --to, --to-database and --no-wait require --collection')
  if (name !== undefined && at !== undefined) refuse('--name and --at are mutually exclusive')
  if ((address ?? http ?? redis) !== undefined && (prefix ?? collection) === undefined)
    refuse('restoring into a running cluster requires --prefix or --collection')
  if (prefix === '') refuse('--prefix is empty: the restore would overwrite live keys')
}

/** The cluster reads the backup itself, with its own credentials and key. */
async function restoreCollection(
  collection: string,
  atMs: number,
  flags: RestoreFlags,
  context: CommandContext,
): Promise<void> {
  const { database = DEFAULT_DATABASE, to = collection, toDatabase = database } = flags
  const backup = await withBackups(flags, context, async (source, url) => [
    url,
    flags.name ?? (await newestBackup(source, atMs)),
  ])
  const session = new SnapshotSession(flags, context)
  await session.followRestore(
    await session.ask<number>('restorebackup', ...backup, database, collection, toDatabase, to),
  )
}

async function writeKeys(
  source: RunSource,
  manifest: Manifest,
  flags: RestoreFlags,
  context: CommandContext,
): Promise<string> {
  const { replayBackup } = await import('./replay-backup.ts')
  const target = await findNode(flags, context)
  const keys = await replayBackup(source, manifest, target, flags.prefix ?? '')
  const { collections } = await readBackupCollections(source, manifest)
  if (collections.length > 0) {
    const names = collections.map(({ database, name }) => qualified({ database, collection: name }))
    context.writeError(
      `warning: --prefix restores keys only; ${counted(names.length, 'collection')} not restored: ${names.join(', ')}\n  Restore each with --collection NAME instead of --prefix.\n`,
    )
  }
  return `restored ${counted(keys, 'key')} from ${manifest.name} to ${showAddress(target.address)} with prefix ${flags.prefix}\n`
}

async function fillDirectory(
  source: RunSource,
  manifest: Manifest,
  flags: RestoreFlags,
  context: CommandContext,
): Promise<string> {
  const settings = await loadSettings(
    { config: flags.config, 'data-dir': flags.dataDir, 'node-id': flags.nodeId, join: undefined },
    context,
  )
  const { config, join, 'data-dir': dataDir, 'node-id': nodeId } = settings.values
  if (config === null && !isSet(settings, 'data-dir'))
    refuse('no destination: use --data-dir, --config or --prefix')
  const records = manifest.groups.reduce((sum, group) => sum + group.records, 0)
  await inDataDirectory(dataDir, context, (world) =>
    restoreNode(world, { source, manifest, nodeId, onProgress: reporter(records, context) }),
  )
  return (
    `restored ${records} records from ${manifest.name} into ${dataDir} as ${nodeId === null ? 'the first node' : `node ${nodeId}`} of a new cluster\n` +
    (join === null ? '' : 'remove the join option before starting: the other nodes must join this one\n') +
    startAdvice(flags, context)
  )
}

function reporter(total: number, context: CommandContext): (records: number) => void {
  let saidMs = performance.now()
  return (records) => {
    if (performance.now() - saidMs < LINE_MS) return
    saidMs = performance.now()
    context.writeError(`${records} of ${total} records\n`)
  }
}

function readTime(text: string | undefined): number {
  if (text === undefined) return Number.POSITIVE_INFINITY
  const atMs = Date.parse(text)
  if (!Number.isNaN(atMs)) return atMs
  throw storageError('invalidConfiguration', {
    message: `--at ${text} is not a timestamp; use the form 2026-12-17T18:00:00Z`,
  })
}
