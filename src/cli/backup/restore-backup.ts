/** `holdfast backup restore`: fills a data directory, which must be nobody's. */
import { storageError } from '../../base/errors.ts'
import { isNodeId, type NodeId } from '../../base/ids.ts'
import { showAddress } from '../../runtime/options/value-kinds.ts'
import { restoreNode } from '../../server/backup/restore-node.ts'
import type { Manifest } from '../../storage/backup/manifest.ts'
import type { RunSource } from '../../storage/objects/run-reader.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../command-context.ts'
import { findNode } from '../find-node.ts'
import { reportError } from '../report-error.ts'
import { inDataDirectory } from '../start/in-data-directory.ts'
import type { RestoreFlags } from './backup-flags.ts'
import { newestBackup, openBackup, withBackups } from './open-backups.ts'

/** A line of progress, while it takes long. */
const LINE_MS = 10_000

export async function restoreBackup(flags: RestoreFlags, context: CommandContext): Promise<number> {
  try {
    validateOptions(flags)
    const atMs = readTime(flags.at)
    const text = await withBackups(flags, context, async (source) => {
      const manifest = await openBackup(source, flags.name ?? (await newestBackup(source, atMs)))
      return flags.dataDir === undefined
        ? writeKeys(source, manifest, flags, context)
        : fillDirectory(source, manifest, { ...flags, dataDir: flags.dataDir }, context)
    })
    context.write(text)
    return EXIT_OK
  } catch (thrown) {
    reportError(context, 'the restore failed', thrown)
    return EXIT_FAILED
  }
}

function validateOptions({ name, at, dataDir, redis, prefix }: RestoreFlags): void {
  const refuse = (message: string): never => {
    const hint = 'holdfast backup restore --help says what there is.'
    throw storageError('invalidConfiguration', { message, hint })
  }
  if (name !== undefined && at !== undefined) refuse('--name and --at both choose a backup: give one')
  if ((dataDir === undefined) === (redis === undefined)) refuse('give --data-dir, or --redis with --prefix')
  if ((redis === undefined) !== (prefix === undefined)) refuse('--redis and --prefix belong together')
  if (prefix === '') refuse('--prefix is empty: the keys of today would get the values of the backup')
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
  return `${keys} keys of ${manifest.name} were written to ${showAddress(target.address)}, as ${flags.prefix}…\n`
}

async function fillDirectory(
  source: RunSource,
  manifest: Manifest,
  { dataDir, nodeId: text }: RestoreFlags & { readonly dataDir: string },
  context: CommandContext,
): Promise<string> {
  const nodeId = readNodeId(text)
  const records = manifest.groups.reduce((sum, group) => sum + group.records, 0)
  const identity = await inDataDirectory(dataDir, context, (world) =>
    restoreNode(world, { source, manifest, nodeId, onProgress: reporter(records, context) }),
  )
  return (
    `${dataDir} holds node ${identity.nodeId} of a new cluster with the ${records} records of ${manifest.name}\n` +
    `start it with: holdfast start --data-dir ${dataDir}\n`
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

function readNodeId(text: string | undefined): NodeId | null {
  if (text === undefined) return null
  if (isNodeId(text)) return text
  throw storageError('invalidConfiguration', { message: `--node-id ${text} is no name of a node` })
}

function readTime(text: string | undefined): number {
  if (text === undefined) return Number.POSITIVE_INFINITY
  const atMs = Date.parse(text)
  if (!Number.isNaN(atMs)) return atMs
  throw storageError('invalidConfiguration', {
    message: `--at ${text} is no time: 2026-12-17T18:00:00Z is one`,
  })
}
