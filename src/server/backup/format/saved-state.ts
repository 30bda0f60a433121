/** Decodes and checks a backup's metadata for each group before its records are read. */

import { Buffer } from 'node:buffer'
import { MalformedBytes } from '../../../base/byte-reader.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { makeGroupId } from '../../../base/ids.ts'
import { type AppliedRecord, decodeApplied } from '../../../replica/state/engine-records.ts'
import { newestVersionOf } from '../../routing/machines.ts'
import type { GroupBackup, Manifest } from './manifest.ts'

export function appliedOf({ group, applied }: GroupBackup): AppliedRecord {
  try {
    return decodeApplied(Buffer.from(applied, 'base64').toString('latin1'))
  } catch (error) {
    if (!(error instanceof MalformedBytes)) throw error
    throw storageError('backupDamaged', {
      message: `the manifest has an invalid applied record for group ${group}: ${error.message}`,
    })
  }
}

/** Throws `newerFormat` if this release would misread the records of any group. */
export function refuseNewerBackup({ name, version, groups }: Manifest): void {
  const newer = groups.find((one) => appliedOf(one).machineVersion > newestVersionOf(makeGroupId(one.group)))
  if (newer === undefined) return
  throw storageError('newerFormat', {
    message: `backup ${name} was created by Holdfast ${version}; this version cannot read its group ${newer.group}`,
  })
}
