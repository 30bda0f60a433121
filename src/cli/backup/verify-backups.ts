/**
 * `holdfast backup verify`: reads stored backups completely, and adds the result to the location's proof record. The cluster
 * watches that record, so it reports the damage and replaces the backup.
 */
import { storageError, toStorageError } from '../../base/errors/errors.ts'
import { makeGroupId } from '../../base/ids.ts'
import type { VerifyFlags } from '../../cli-support/backup/backup-flags.ts'
import { attempt, checkName, newestBackups, withBackups } from '../../cli-support/backup/open-backups.ts'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { reportError } from '../../cli-support/report-error.ts'
import { showBytes } from '../../cli-support/show-values.ts'
import { openBackup } from '../../runtime/restore/find-restore.ts'
import { listArchivedClusters } from '../../server/backup/format/archive.ts'
import { manifestObject, readManifest } from '../../server/backup/format/backup-objects.ts'
import { indexFilesOf, type Manifest } from '../../server/backup/format/manifest.ts'
import {
  archiveSubject,
  type Damage,
  damageOf,
  type Reading,
  recordFindings,
  runSubject,
} from '../../server/backup/format/proof-record.ts'
import { refuseNewerBackup } from '../../server/backup/format/saved-state.ts'
import { verifyState } from '../../server/backup/format/verify-backup.ts'
import { type RunSource, verifyRuns } from '../../server/backup/objects/run-reader.ts'
import type { Run } from '../../server/backup/objects/run-records.ts'
import { partitionerOf } from '../../server/routing/machines.ts'
import { verifyArchive } from './archive-commands.ts'

/** What one run of the command has learned. */
class Verification {
  readonly #startMs = Date.now()
  readonly readings: Record<string, Reading> = {}
  readonly intact: string[] = []
  readonly damage: Damage[] = []

  noteRead(subject: string): void {
    this.readings[subject] = { readMs: this.#startMs }
  }

  noteIntact(runs: readonly Run[]): void {
    for (const subject of runs.map(runSubject)) {
      this.noteRead(subject)
      this.intact.push(subject)
    }
  }

  /** Returns whether the error is damage. A wrong key or an unreachable store says nothing about the objects. */
  noteFailure(error: unknown, subject: string): boolean {
    const isDamage = toStorageError(error).name === 'backupDamaged'
    if (isDamage) this.damage.push(damageOf(error, subject, Date.now()))
    return isDamage
  }
}

/**
 * Reads every object that the backups reference, rebuilds the state and verifies its hash. If `names` is empty, verifies the
 * newest backups and the log archives.
 */
export async function verifyBackups(
  names: readonly string[],
  flags: VerifyFlags,
  context: CommandContext,
): Promise<number> {
  return attempt('verification failed', context, () =>
    withBackups(flags, context, async (source) => {
      if (names.length > 0 && flags.cluster !== undefined)
        throw storageError('invalidConfiguration', {
          message: 'backup names and --cluster are mutually exclusive',
        })
      const newest = names.length === 0 ? await newestBackups(source, flags.cluster) : []
      const chosen = names.length === 0 ? newest.map(({ name }) => name) : names.map(checkName)
      // A key that fits one history is not wrong: the others have their own, and only their checksums are verified.
      const fits = ({ keyCheck }: Manifest): boolean => keyCheck === source.codec.key?.check
      const foreign = newest.some(fits) ? newest.filter((one) => !fits(one)) : []
      const sourceOf = (field: 'name' | 'clusterId', value: string): RunSource =>
        foreign.some((one) => one[field] === value)
          ? { ...source, codec: { ...source.codec, key: null } }
          : source
      // A backup that is corrupt or belongs to another cluster does not stop the verification of the others.
      const found = new Verification()
      let isGood = true
      for (const name of chosen) {
        try {
          context.write(`${name}: ${await verifyOne(sourceOf('name', name), name, found)}\n`)
        } catch (thrown) {
          isGood = false
          found.noteFailure(thrown, manifestObject(name))
          reportError(context, `backup ${name} failed verification`, thrown)
        }
      }
      for (const id of names.length === 0 ? await listArchivedClusters(source.store) : []) {
        if (id !== (flags.cluster ?? id)) continue
        try {
          context.write(
            `archive of cluster ${id}: ${await verifyArchive(sourceOf('clusterId', id), id, context)}\n`,
          )
          found.intact.push(archiveSubject(id))
          for (const { name, clusterId } of newest) if (clusterId === id) found.noteRead(manifestObject(name))
        } catch (thrown) {
          isGood = false
          found.noteFailure(thrown, archiveSubject(id))
          reportError(context, `the archive of cluster ${id} failed verification`, thrown)
        }
      }
      await record(source, found, context)
      return isGood
    }),
  )
}

/** A store that is read-only for this user can still be verified, so a failed write does not change the exit code. */
async function record({ store }: RunSource, found: Verification, context: CommandContext): Promise<void> {
  const { readings, intact, damage } = found
  if (intact.length + damage.length === 0) return
  try {
    await recordFindings(store, { readings, intact, damage })
    if (damage.length > 0)
      context.writeError(
        'The store records the damage. A cluster that backs up to it reacts within a minute.\n',
      )
  } catch (error) {
    const advice =
      damage.length === 0
        ? ''
        : '\n  The cluster may not know of the damage. Run holdfast backup create --full.'
    context.writeError(`warning: the result was not recorded: ${toStorageError(error).message}${advice}\n`)
  }
}

async function verifyOne(source: RunSource, name: string, found: Verification): Promise<string> {
  const stored = await readManifest(source.store, name)
  const { groups, keyCheck } = stored.manifest
  const runs = groups.flatMap((group) => group.runs)
  const size = showBytes(runs.reduce((sum, run) => sum + run.storedBytes, 0))
  if (keyCheck !== null && source.codec.key === null) {
    await verifyRuns(source, runs, async () => undefined)
    found.noteIntact(runs)
    return `checksums of ${size} match; verifying the contents requires the encryption key${await verifyIndexFiles(source, stored.manifest, found)}`
  }
  const manifest = await openBackup(source, name)
  refuseNewerBackup(manifest)
  for (const group of groups) {
    await verifyState(source, manifest, group, partitionerOf(makeGroupId(group.group)))
    found.noteIntact(group.runs)
  }
  found.intact.push(manifestObject(name))
  const records = groups.reduce((sum, group) => sum + group.records, 0)
  return `verified: ${records} records, ${size}, state hash matches${await verifyIndexFiles(source, manifest, found)}`
}

/** Returns the end of the backup's line. A corrupt index file fails no verification, because the backup restores without it. */
async function verifyIndexFiles(source: RunSource, manifest: Manifest, found: Verification): Promise<string> {
  const files = indexFilesOf(manifest)
  let intact = 0
  for (const { run } of files) {
    try {
      await verifyRuns(source, [run], async () => undefined)
      found.noteIntact([run])
      intact += 1
    } catch (error) {
      if (!found.noteFailure(error, runSubject(run))) throw error
    }
  }
  const advice =
    intact < files.length ? ' (a restore builds the others; the next backup stores them again)' : ''
  return files.length === 0 ? '' : `; ${intact} of ${files.length} index files intact${advice}`
}
