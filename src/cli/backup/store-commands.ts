/** `holdfast backup describe` and `delete`, which access the object store without a node. */

import { randomBytes } from 'node:crypto'
import { storageError, toStorageError } from '../../base/errors/errors.ts'
import type { DeleteFlags, StoreFlags } from '../../cli-support/backup/backup-flags.ts'
import { attempt, checkName, withBackups } from '../../cli-support/backup/open-backups.ts'
import { renderColumns } from '../../cli-support/columns.ts'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { counted, showBytes } from '../../cli-support/show-values.ts'
import { createNodeClock } from '../../env-node/node-clock.ts'
import { createNodeRandom } from '../../env-node/node-random.ts'
import { openBackup } from '../../runtime/restore/find-restore.ts'
import {
  listBackupNames,
  listBackups,
  readManifest,
  removeBackups,
  removeGarbage,
} from '../../server/backup/format/backup-objects.ts'
import type { Manifest } from '../../server/backup/format/manifest.ts'
import { indexFilesOf } from '../../server/backup/format/manifest.ts'
import { markDamaged, readProof, recordFindings } from '../../server/backup/format/proof-record.ts'
import { byCluster, lastGood, type StoredBackup } from '../../server/backup/format/retention-rules.ts'
import { JobLease } from '../../server/backup/lease/job-lease.ts'
import type { RunSource } from '../../server/backup/objects/run-reader.ts'
import { readBackupTables } from '../../server/backup/restore/backup-tables.ts'
import { deleteArchive } from '../../server/backup/retention/expire-archive.ts'
import { showTime } from '../snapshot/render-snapshots.ts'

export async function describeBackup(
  name: string,
  flags: StoreFlags,
  context: CommandContext,
): Promise<number> {
  return attempt('cannot describe the backup', context, () =>
    withBackups(flags, context, async (source) => {
      const { manifest } = await readManifest(source.store, checkName(name))
      // The manifest is still worth showing without the key, or with a corrupt chunk.
      const tables = await listTables(source, name).catch((error: unknown) => {
        context.writeError(`warning: cannot list the tables: ${toStorageError(error).message}\n`)
        return null
      })
      if (flags.json === true)
        context.write(`${JSON.stringify({ ...manifest, collections: tables }, null, 2)}\n`)
      else context.write(renderManifest(manifest) + (tables === null ? '' : `\n${renderTables(tables)}`))
      return true
    }),
  )
}

type SavedTable = {
  readonly database: string
  readonly name: string
  readonly shards: number
  readonly partitions: number
}

async function listTables(source: RunSource, backup: string): Promise<readonly SavedTable[]> {
  const { collections: tables } = await readBackupTables(source, await openBackup(source, backup))
  return tables.map(({ database, name, shardCount, partitions }) => ({
    database,
    name,
    shards: shardCount,
    partitions: partitions.length,
  }))
}

function renderTables(tables: readonly SavedTable[]): string {
  const rows = tables.map(({ database, name, shards, partitions }) => [database, name, shards, partitions])
  return rows.length === 0
    ? 'no tables\n'
    : renderColumns(['DATABASE', 'TABLE', 'SHARDS', 'PARTITIONS'], rows)
}

export async function deleteBackups(
  names: readonly string[],
  flags: DeleteFlags,
  context: CommandContext,
): Promise<number> {
  return attempt('cannot delete the backups', context, () =>
    withBackups(flags, context, async ({ store }) => {
      const stored = await listBackupNames(store)
      const missing = names.map(checkName).filter((name) => !stored.includes(name))
      // With --force, deleting a backup that the store has lost ends the cluster's report of that loss.
      if (missing.length > 0 && flags.force !== true)
        throw storageError('backupNotFound', {
          message: `there is no backup ${missing[0]} in ${store.location}`,
        })
      const lease = await JobLease.take(
        { store, clock: createNodeClock(), random: createNodeRandom() },
        `a command (${randomBytes(8).toString('hex')})`,
      )
      try {
        const before = await listBackups(store)
        const proof = await readProof(store)
        if (flags.force !== true) refuseLast(markDamaged(before, proof), names)
        // Record the names first, or the cluster could report the backups as lost.
        await recordFindings(store, { deleted: names })
        await removeBackups(store, names)
        // When all backups of a cluster are deleted, delete its log archive too: it cannot be restored without a backup.
        for (const [clusterId, own] of byCluster(before))
          if (own.every(({ name }) => names.includes(name)))
            await deleteArchive(store, clusterId, Number.POSITIVE_INFINITY)
        const runs = await removeGarbage(store, () => lease.renew())
        // The changed record makes the cluster drop its report of the deleted backups at once.
        if (proof.damage.length > 0) await recordFindings(store, {})
        context.write(
          `deleted ${counted(names.length - missing.length, 'backup')} and ${counted(runs, 'unreferenced run')} from ${store.location}\n`,
        )
        for (const name of missing) context.write(`${name} was already missing; recorded it as deleted\n`)
      } finally {
        await lease.release([])
      }
      return true
    }),
  )
}

function refuseLast(all: readonly StoredBackup[], names: readonly string[]): void {
  for (const [clusterId, backups] of byCluster(all)) {
    const [newest] = lastGood(backups)
    const left = backups.filter(({ name }) => !names.includes(name))
    const isGoodLeft = left.some(({ manifest, isDamaged }) => manifest?.verified !== 'none' && !isDamaged)
    if (newest === undefined || !names.includes(newest) || isGoodLeft) continue
    throw storageError('lastBackup', {
      message: `${newest} is the last verified backup of cluster ${clusterId}; nothing was deleted`,
    })
  }
}

function renderManifest(manifest: Manifest): string {
  const { name, madeMs, fullMs, clusterId, nodeId, version, verified, keyCheck, groups } = manifest
  const rows = groups.flatMap(({ group, records, runs }) =>
    runs.map((run, at) => [
      String(group),
      at === 0 ? 'full' : 'incremental',
      run.records,
      run.pieces,
      showBytes(run.storedBytes),
      at === runs.length - 1 ? String(records) : '',
    ]),
  )
  const files = indexFilesOf(manifest)
  const indexBytes = files.reduce((sum, { run }) => sum + run.storedBytes, 0)
  return (
    `${name}: cluster ${clusterId} as of ${showTime(madeMs)}, created by ${nodeId} (version ${version})\n` +
    `last full backup ${showTime(fullMs)}; objects verified at creation: ${verified}; ` +
    `${keyCheck === null ? 'not encrypted' : `encrypted (key ${keyCheck})`}\n` +
    (files.length === 0 ? '\n' : `index files: ${files.length} (${showBytes(indexBytes)})\n\n`) +
    renderColumns(['GROUP', 'RUN', 'RECORDS', 'CHUNKS', 'SIZE', 'TOTAL RECORDS'], rows)
  )
}
