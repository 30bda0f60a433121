/** `holdfast backup list`: the backups of a location, with the age of their proof and their known damage. */

import { showAge } from '../../base/display/show-quantity.ts'
import { toStorageError } from '../../base/errors/errors.ts'
import type { StoreFlags } from '../../cli-support/backup/backup-flags.ts'
import { attempt, withBackups } from '../../cli-support/backup/open-backups.ts'
import { renderColumns } from '../../cli-support/columns.ts'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { showBytes } from '../../cli-support/show-values.ts'
import { listBackups } from '../../server/backup/format/backup-objects.ts'
import { referencedRuns } from '../../server/backup/format/manifest.ts'
import {
  type Damage,
  damageByBackup,
  NO_PROOF,
  provenMsOf,
  readProof,
} from '../../server/backup/format/proof-record.ts'
import { byCluster, type StoredBackup } from '../../server/backup/format/retention-rules.ts'
import { assessHistory } from '../../server/backup/service/assess-backup-history.ts'
import { showTime } from '../snapshot/render-snapshots.ts'

const COLUMNS = ['NAME', 'CLUSTER', 'CREATED', 'KIND', 'RECORDS', 'SIZE', 'PROOF AGE', 'VERIFIED']

type Listed = StoredBackup & { readonly provenMs: number | null; readonly damage: Damage | null }

/** Fails if a manifest is corrupt, or if the newest backup of a history is known to be damaged. */
export async function showBackups(flags: StoreFlags, context: CommandContext): Promise<number> {
  return attempt('cannot list the backups', context, () =>
    withBackups(flags, context, async (source) => {
      const { store } = source
      // Credentials that cover only the manifests still list them.
      const warn = (error: unknown): null => {
        context.writeError(`warning: damage may not be shown: ${toStorageError(error).message}\n`)
        return null
      }
      const backups = await listBackups(store)
      const record = (await readProof(store).catch(warn)) ?? NO_PROOF
      const nowMs = Date.now()
      const damaged = damageByBackup(backups, record)
      const listed = backups.map((backup) => ({
        ...backup,
        provenMs: (backup.manifest && provenMsOf(backup.manifest, record, nowMs)) || null,
        damage: damaged.get(backup.name) ?? null,
      }))
      const rows = listed.map((backup) => row(backup, nowMs))
      if (flags.json === true) context.write(`${JSON.stringify(listed.map(summarise), null, 2)}\n`)
      else if (backups.length === 0) context.write(`no backups in ${store.location}\n`)
      else context.write(renderColumns(COLUMNS, rows))
      const damage = new Set(damaged.values())
      let isGood = backups.every(({ manifest }) => manifest !== null)
      // Only recorded damage can concern the archive, whose assessment takes further requests.
      for (const id of record.damage.length === 0 ? [] : byCluster(backups).keys()) {
        const assessment = await assessHistory(source, { backups, record }, id, nowMs).catch(warn)
        if (assessment?.damage) damage.add(assessment.damage)
        if (assessment?.isDamaged === true) isGood = false
      }
      for (const { message, foundMs } of damage)
        context.writeError(`damage found at ${showTime(foundMs)}: ${message}\n`)
      return isGood
    }),
  )
}

function summarise({ name, madeMs, manifest, provenMs, damage }: Listed): unknown {
  return { name, madeMs, isReadable: manifest !== null, ...manifest, provenMs, damage }
}

function row({ name, madeMs, manifest, provenMs, damage }: Listed, nowMs: number): readonly string[] {
  const made = showTime(madeMs)
  if (manifest === null) return [name, '-', made, 'CORRUPT', '-', '-', '-', 'no']
  const { clusterId, fullMs, groups, verified, keyCheck } = manifest
  const kind = `${fullMs === madeMs ? 'full' : 'incremental'}${keyCheck === null ? '' : ', encrypted'}`
  const records = groups.reduce((sum, group) => sum + group.records, 0)
  // The number of bytes that a restore reads.
  const size = showBytes(referencedRuns(manifest).reduce((sum, run) => sum + run.storedBytes, 0))
  const age = provenMs === null || damage !== null ? '-' : showAge(nowMs - provenMs)
  const isVerified = verified === 'none' && provenMs === null ? 'no' : 'yes'
  return [name, clusterId, made, kind, String(records), size, age, damage === null ? isVerified : 'DAMAGED']
}
