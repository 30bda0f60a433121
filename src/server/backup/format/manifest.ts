/**
 * The manifest: the object that commits a backup and references all its runs
 * (docs/internals/formats/backup.md). Any decoding failure is reported as corruption.
 */

import assert from 'node:assert/strict'
import type { Buffer } from 'node:buffer'
import { storageError } from '../../../base/errors/errors.ts'
import { FORMAT_VERSIONS } from '../../../base/format-versions.ts'
import type { HistoryParent } from '../../../base/history-parent.ts'
import { GROUP_ID_MAX } from '../../../base/ids.ts'
import {
  findInvalidMember,
  integerBetween,
  isBoolean,
  isCount,
  isString,
  listOf,
  matching,
  nullable,
  objectWith,
  oneOf,
  optional,
  recordOf,
  type Shape,
} from '../../../base/json/json-shape.ts'
import { backupError } from '../objects/backup-error.ts'
import type { BackupKey } from '../objects/backup-key.ts'
import { frameManifest, isSignedWith, unframeManifest } from '../objects/manifest-frame.ts'
import type { Run } from '../objects/run-records.ts'
import type { StoredFile } from '../objects/stored-file.ts'

export const MANIFEST_FORMAT = FORMAT_VERSIONS.backupManifest
/** The maximum manifest size: enough for 256 groups with 24 runs each, and 4,096 index files. */
export const MANIFEST_BYTES_MAX = 4 * 1024 * 1024
const HEX_64 = /^[0-9a-f]{64}$/
const RUN_ID = /^[0-9a-f]{24}$/

export const VERIFICATIONS = ['new', 'all', 'none'] as const
/** Which chunks were read back before the manifest was written. */
export type Verification = (typeof VERIFICATIONS)[number]

export type GroupBackup = {
  readonly group: number
  /** The group's applied-state record, in base64. */
  readonly applied: string
  readonly digest: string
  readonly records: number
  /** Oldest first. */
  readonly runs: readonly Run[]
}

/** Identifies the version of the cluster's history record under which a backup was taken. */
export type HistoryStamp = {
  readonly serial: number
  readonly token: string
  readonly parent: HistoryParent | null
}

export type Manifest = {
  readonly name: string
  readonly madeMs: number
  /** The time of the full backup that this backup builds on. */
  readonly fullMs: number
  /** The ID of the history: that of the cluster, unless its data was copied or rolled back. */
  readonly clusterId: string
  /** Absent below cluster version 5. */
  readonly history?: HistoryStamp
  /** The retention period under which the backup was taken; 0 if none applied. Absent before release 0.5. */
  readonly keepMs?: number
  /** A digest of the host and the path at which the node ran. Absent before release 0.5. */
  readonly site?: string
  /** Whether the groups are one consistent cut. Absent before release 0.8. */
  readonly isConsistent?: boolean
  /** The epoch of the writer's lease under which the backup was taken. Absent without `restore-if-empty`, and before release 0.12. */
  readonly epoch?: number
  readonly nodeId: string
  readonly version: string
  readonly verified: Verification
  readonly keyCheck: string | null
  readonly groups: readonly GroupBackup[]
  /** Not validated; read it with `indexFilesOf`. Absent below cluster version 10. */
  readonly indexFiles?: unknown
}

/** The index files of a backup or snapshot. Ignores malformed entries, because the records are usable without them. */
export function indexFilesOf({ indexFiles }: Pick<Manifest, 'indexFiles'>): readonly StoredFile[] {
  return Array.isArray(indexFiles) ? (indexFiles.filter(isStoredFile) as StoredFile[]) : []
}

/** The runs of the groups and of the index files. */
export function referencedRuns(manifest: Manifest): readonly Run[] {
  return [...manifest.groups.flatMap(({ runs }) => runs), ...indexFilesOf(manifest).map(({ run }) => run)]
}

export function encodeManifest(manifest: Manifest, key: BackupKey | null): Buffer {
  assert(manifest.keyCheck === (key?.check ?? null))
  const bytes = frameManifest(JSON.stringify({ format: MANIFEST_FORMAT, ...manifest }), key)
  assert(bytes.length <= MANIFEST_BYTES_MAX, `a manifest of ${bytes.length} bytes`)
  return bytes
}

/** `object` and `location` are used only in error messages. */
export function decodeManifest(bytes: Buffer, location: string, object: string): Manifest {
  const corrupt = (detail: string): Error => backupError.damaged(location, object, detail)
  const { format, ...fields } = unframeManifest(bytes, JSON.parse, corrupt) as Manifest & {
    readonly format: unknown
  }
  if (!Number.isSafeInteger(format) || (format as number) > MANIFEST_FORMAT) {
    throw storageError('newerFormat', {
      message: `backup ${object} in ${location} has format ${JSON.stringify(format)}; this version knows ${MANIFEST_FORMAT}`,
    })
  }
  const wrong = findWrongField(fields, object)
  if (wrong !== null) throw corrupt(`the checksum is valid, but field ${wrong} is not`)
  return fields
}

/** Call before decoding any chunk of the backup, where a wrong key would look like corruption. */
export function checkKey(manifest: Manifest, bytes: Buffer, key: BackupKey | null): void {
  if (manifest.keyCheck === null) return
  if (key === null) throw backupError.keyMissing(manifest.name)
  if (key.check !== manifest.keyCheck) throw backupError.keyWrong(manifest.name)
  if (!isSignedWith(bytes, key)) {
    throw storageError('backupDamaged', {
      message: `the manifest of backup ${manifest.name} failed authentication`,
    })
  }
}

function findWrongField(manifest: Manifest, object: string): string | null {
  return findInvalidMember(manifest, {
    name: (name) => isString(name) && object.endsWith(`/${name}`),
    madeMs: isCount,
    fullMs: isCount,
    clusterId: isString,
    history: (history) => history === undefined || isStamp(history),
    keepMs: (keepMs) => keepMs === undefined || isCount(keepMs),
    site: (site) => site === undefined || isString(site),
    isConsistent: (flag) => flag === undefined || isBoolean(flag),
    epoch: optional(isCount),
    nodeId: isString,
    version: isString,
    verified: oneOf(VERIFICATIONS),
    keyCheck: nullable(isString),
    groups: (groups) => listOf(isGroup)(groups) && manifest.groups.length > 0,
  })
}

export const isHistoryParent: Shape = objectWith({
  id: isString,
  timeMs: isCount,
  reason: isString,
  replaces: optional(recordOf(isCount)),
})

const isStamp = objectWith({
  serial: isCount,
  token: isString,
  parent: nullable(isHistoryParent),
})

export const isRun: Shape = objectWith({
  id: matching(RUN_ID),
  list: matching(HEX_64),
  pieces: isCount,
  records: isCount,
  plainBytes: isCount,
  storedBytes: isCount,
  readMs: optional(isCount),
})

const isStoredFile = objectWith({ name: isString, sizeBytes: isCount, run: isRun })

const isGroup = objectWith({
  group: integerBetween(0, GROUP_ID_MAX),
  applied: isString,
  digest: matching(HEX_64),
  records: isCount,
  runs: listOf(isRun),
})
