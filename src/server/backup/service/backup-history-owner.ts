/**
 * Decides which history this cluster may write in a backup location, and branches a new one if its data is a copy or was
 * rolled back (docs/internals/design/backups.md#histories).
 *
 * Failure model: a branch is committed in the control group before anything is written under it. If the control group
 * rejects writes, as it does on a full disk, a cluster that has not diverged still takes backups.
 */
import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import { storageError } from '../../../base/errors/errors.ts'
import type { HistoryParent } from '../../../base/history-parent.ts'
import { makeGroupId } from '../../../base/ids.ts'
import type { Clock } from '../../../env/clock.ts'
import type { Disk } from '../../../env/disk.ts'
import type { Logger } from '../../../env/logger.ts'
import { type Random, randomHex } from '../../../env/random.ts'
import type {
  HistoryCommand,
  HistoryRecord,
  Inventory,
} from '../../../state/machines/backup-history-machine.ts'
import { readAdvice, writeAdvice } from '../../../storage/advice-file.ts'
import { drawClusterId } from '../../../storage/identity.ts'
import type { FetchRequest } from '../archive/log-protocol.ts'
import { Archive } from '../format/archive.ts'
import { listBackups } from '../format/backup-objects.ts'
import {
  areCopies,
  areNewerThanBackup,
  type DirectoryReport,
  directoriesToRecord,
} from '../format/directory-reports.ts'
import { type HistoryStamp, isHistoryParent, type Manifest } from '../format/manifest.ts'
import type { ManifestCache } from '../format/manifest-cache.ts'
import { manifestsOf } from '../format/retention-rules.ts'
import { appliedOf } from '../format/saved-state.ts'
import { BRANCH_REASONS } from '../format/succession.ts'
import { backupError } from '../objects/backup-error.ts'
import type { RunSource } from '../objects/run-reader.ts'
import { assertKeyNotMissing, type BackupOptions } from './backup-options.ts'
import type { History } from './backup-status.ts'

/**
 * Names the history for `restore-on-corruption`, which cannot read the control group. After `restore-if-empty` it holds the parent
 * link for the first claim.
 */
const HISTORY_FILE = 'history.json'
const TOKENS_MAX = 32
const ATTEMPTS_MAX = 8

type Stamped = History & { readonly stamp: HistoryStamp | null }
/** `sites` are those of the reachable members, beginning with this node's. */
export type Claim = Stamped & {
  readonly sites: readonly string[]
  /** See `assertSamePast`. */
  readonly recovery: number
}

type OwnerParts = {
  readonly clock: Clock
  readonly random: Random
  readonly disk: Disk
  readonly logger: Logger
  readonly manifests?: ManifestCache
  readonly encryption?: Pick<BackupOptions, 'allowsUnencrypted' | 'isKeyMissing'> | undefined
  readonly clusterId: () => string
  /** The writer's lease makes this node the history's only writer, so its directory may be a copy or a restore. */
  readonly holdsLease?: boolean
  readonly submit: (command: HistoryCommand) => Promise<HistoryRecord | null>
  /** Whether the group's log is known to lack the entry `after`, or to have another in its place. Null if it is unavailable. */
  readonly hasDiverged: (request: FetchRequest) => Promise<boolean | null>
  readonly members: () => readonly number[]
  /** The latest attempt to recover from quorum loss, or 0. Every node knows it before any group goes back in time. */
  readonly recovery: () => number
  /** Whether every group has a quorum. */
  readonly areGroupsAvailable: () => Promise<boolean>
  /** This node's report, and then those of its reachable peers. */
  readonly directories: () => Promise<readonly DirectoryReport[]>
}

export class HistoryOwner {
  /**
   * Set once the node commits through the archive. The archive is then ahead of the applied entries during each upload, and the node cannot
   * diverge from it, so claims no longer compare the two.
   */
  isSoleWriter = false
  readonly #parts: OwnerParts
  readonly #pending = new Set<(error: Error) => void>()
  /** The history that this process last claimed in each location. */
  readonly #claimed = new Map<string, string>()
  #latest: History | null = null
  #isStopped = false

  constructor(parts: OwnerParts) {
    this.#parts = {
      ...parts,
      submit: (command) => this.#untilStopped(() => parts.submit(command)),
    }
  }

  /** Cancels the requests to the control group, so that a node without a quorum stops promptly. */
  stop(): void {
    this.#isStopped = true
    for (const reject of this.#pending) reject(storageError('nodeDraining'))
  }

  #untilStopped<Result>(request: () => Promise<Result>): Promise<Result> {
    if (this.#isStopped) return Promise.reject(storageError('nodeDraining'))
    const { promise, resolve, reject } = Promise.withResolvers<Result>()
    this.#pending.add(reject)
    request().then(resolve, reject)
    return promise.finally(() => this.#pending.delete(reject))
  }

  /** The result of this node's latest claim. */
  get latest(): History | null {
    return this.#latest
  }

  /** The ID of the current history, without checking any store. */
  async currentId(): Promise<string> {
    return this.#describe(await this.#parts.submit({ kind: 'readHistory' })).id
  }

  /** Null before the cluster's first claim. Until then, a restored cluster has the record of its source. */
  async ownRecord(): Promise<HistoryRecord | null> {
    const record = await this.#parts.submit({ kind: 'readHistory' })
    return record?.clusterId === this.#parts.clusterId() ? record : null
  }

  /** Has no effect if the control group's record has changed since `record` was read. */
  async storeInventory(record: HistoryRecord, inventory: Inventory): Promise<void> {
    const next = { ...record, ...nextSerial(record, randomHex(this.#parts.random, 6)), inventory }
    await this.#parts.submit({ kind: 'changeHistory', record: next })
  }

  /** Call before writing to the store. A backup needs a new token, which no earlier copy of the data has. */
  async claim(source: RunSource, needsToken: boolean): Promise<Claim> {
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const claim = await this.#tryClaim(source, needsToken)
      if (claim === null) continue
      assert(claim.stamp !== null || !claim.isBranch, 'a branch must be committed before it is written')
      this.#claimed.set(source.store.location, claim.id)
      await this.#remember(claim)
      return claim
    }
    throw storageError('backupInProgress', { message: 'other nodes of this cluster keep starting backups' })
  }

  /**
   * Call after reading the groups and before storing what was read. Throws if a recovery from quorum loss has begun since the claim,
   * because a group may then have another past than the claimed history.
   */
  assertSamePast(claim: Pick<Claim, 'recovery'>): void {
    if (this.hasRecoveredSince(claim))
      throw storageError('groupUnavailable', { message: 'a recovery from quorum loss has begun' })
  }

  hasRecoveredSince({ recovery }: Pick<Claim, 'recovery'>): boolean {
    return this.#parts.recovery() > recovery
  }

  /** The store also decides, because a new member or a restored node has no record of the key. */
  #refuseClearText(previous: Manifest | undefined): void {
    const { encryption } = this.#parts
    assertKeyNotMissing(encryption)
    if ((previous?.keyCheck ?? null) !== null && encryption?.allowsUnencrypted !== true)
      throw backupError.wouldBeClearText(`backup ${previous?.name} is encrypted`)
  }

  /** Null if a concurrent claim changed the record. */
  async #tryClaim(source: RunSource, needsToken: boolean): Promise<Claim | null> {
    const { clock, random, disk, logger, submit, clusterId, members } = this.#parts
    // List first, so that the record has the token of every listed backup that this cluster took.
    const backups = await listBackups(source.store, this.#parts.manifests)
    const record = await submit({ kind: 'readHistory' })
    const reports = await this.#parts.directories()
    const sites = reports.map(({ site }) => site)
    const recordedRecovery = record?.clusterId === clusterId() ? (record.recovery ?? 0) : 0
    const recovery = Math.max(recordedRecovery, this.#parts.recovery())
    const current = { ...this.#describe(record), sites, recovery }
    if (current.stamp === null) current.parent = (await readParent(disk, clusterId())) ?? current.parent
    const recorded = record?.directories ?? []
    const directories = directoriesToRecord(members(), recorded, reports)
    const own = manifestsOf(backups, current.id)
    if (source.codec.key === null)
      this.#refuseClearText(own.at(-1) ?? manifestsOf(backups, current.parent?.id ?? current.id).at(-1))
    const isCopied = current.stamp === null ? areNewerThanBackup(own, reports) : areCopies(recorded, reports)
    let reason: string | null = isCopied && this.#parts.holdsLease !== true ? BRANCH_REASONS.copied : null
    if (recovery > recordedRecovery) {
      // Branch only after the recovery, which may need the current history to restore a group.
      if (!(await this.#parts.areGroupsAvailable()))
        throw storageError('groupUnavailable', { message: 'a recovery from quorum loss is incomplete' })
      reason = BRANCH_REASONS.recovered
    }
    // Compare a copy too: only one that has every stored write may supersede its parent.
    else if (!this.isSoleWriter && (await this.#hasDiverged(new Archive(source, current.id), own, record)))
      reason =
        this.#claimed.get(source.store.location) === current.id
          ? BRANCH_REASONS.takenOver
          : BRANCH_REASONS.diverged
    const isRecorded = current.stamp !== null && isDeepStrictEqual(recorded, directories)
    if (reason === null && isRecorded && !needsToken) return current
    const token = randomHex(random, 6)
    const next = {
      ...nextSerial(record, token),
      clusterId: clusterId(),
      id: reason === null ? current.id : drawClusterId(random),
      parent: reason === null ? current.parent : { id: current.id, timeMs: clock.wallMs(), reason },
      directories,
      ...(recovery > 0 && { recovery }),
      ...(record?.clusterId === clusterId() && record.inventory && { inventory: record.inventory }),
    }
    assertValid(next)
    assert((next.id === current.id) === (reason === null), 'the history changes exactly when it branches')
    try {
      if ((await submit({ kind: 'changeHistory', record: next }))?.tokens[0] !== token) return null
    } catch (error) {
      if (reason !== null || this.#isStopped) throw error
      logger.info('updating the backup history failed; continuing with its previous token', { error })
      return current
    }
    if (reason !== null)
      logger.warning('beginning a new backup history', { history: next.id, parent: current.id, reason })
    return { ...this.#describe(next), sites, recovery }
  }

  #describe(record: HistoryRecord | null): Stamped {
    const clusterId = this.#parts.clusterId()
    if (record !== null) assertValid(record)
    if (record?.clusterId !== clusterId) {
      const parent = record && {
        id: record.id,
        timeMs: this.#parts.clock.wallMs(),
        reason: BRANCH_REASONS.restored,
      }
      return { id: clusterId, isBranch: false, parent, stamp: null }
    }
    const { id, parent, serial, tokens } = record
    return { id, isBranch: id !== clusterId, parent, stamp: { serial, token: tokens[0] as string, parent } }
  }

  /** Whether the stored history has anything that this cluster did not write. */
  async #hasDiverged(
    archive: Archive,
    backups: readonly Manifest[],
    record: HistoryRecord | null,
  ): Promise<boolean> {
    if (backups.some(({ history }) => history !== undefined && isForeign(history, record))) return true
    const bounds = await archive.bounds()
    const head = bounds && (await archive.intactHeader(bounds.last))
    const ends = (head?.groups ?? []).map(({ group, last, term, checksum }) => ({
      group,
      after: { index: last, term, checksum },
    }))
    const newest = backups.at(-1)
    for (const saved of newest?.history === undefined ? (newest?.groups ?? []) : [])
      ends.push({ group: saved.group, after: { ...appliedOf(saved).position, checksum: null } })
    const checks = ends.map(({ group, after }) =>
      this.#parts.hasDiverged({ kind: 'fetch', group: makeGroupId(group), after, bytesMax: 0 }),
    )
    const results = await Promise.all(checks)
    if (results.includes(true)) return true
    // The groups of a stale copy may still be electing leaders. A process that has claimed the history is no such copy.
    const unchecked = this.#latest === null ? ends[results.indexOf(null)] : undefined
    if (unchecked === undefined) return false
    throw storageError('groupUnavailable', { message: `group ${unchecked.group} is unavailable` })
  }

  async #remember({ id, isBranch, parent }: History): Promise<void> {
    const { disk, logger, clusterId } = this.#parts
    const isNew = this.#latest?.id !== id
    this.#latest = { id, isBranch, parent }
    try {
      if (isNew && isBranch && (await readHistoryId(disk, clusterId())) !== id)
        await writeAdvice(disk, HISTORY_FILE, { [clusterId()]: id })
    } catch (error) {
      logger.warning(`writing ${HISTORY_FILE} failed`, { error })
    }
  }
}

/** The history that the node in this data directory last wrote. */
export async function readHistoryId(disk: Disk, clusterId: string): Promise<string> {
  const id = ((await readAdvice(disk, HISTORY_FILE)) as Record<string, unknown> | null)?.[clusterId]
  return typeof id === 'string' ? id : clusterId
}

/** Stores the parent link with which the restored cluster `clusterId` begins its history. */
export function writeParent(disk: Disk, clusterId: string, parent: HistoryParent): Promise<void> {
  return writeAdvice(disk, HISTORY_FILE, { parents: { [clusterId]: parent } })
}

async function readParent(disk: Disk, clusterId: string): Promise<HistoryParent | null> {
  const file = (await readAdvice(disk, HISTORY_FILE)) as { parents?: Record<string, unknown> } | null
  const parent = file?.parents?.[clusterId]
  return isHistoryParent(parent) ? (parent as HistoryParent) : null
}

function nextSerial(record: HistoryRecord | null, token: string): Pick<HistoryRecord, 'serial' | 'tokens'> {
  return {
    serial: (record?.serial ?? 0) + 1,
    tokens: [token, ...(record?.tokens ?? [])].slice(0, TOKENS_MAX),
  }
}

function assertValid({ serial, tokens, clusterId, id, parent, directories = [] }: HistoryRecord): void {
  assert(serial >= 1 && tokens.length === Math.min(serial, TOKENS_MAX), 'each recent change has one token')
  assert(id === clusterId || parent !== null, 'a branch has a parent')
  assert(parent?.id !== id, 'a history is not its own parent')
  assert(
    new Set(directories.map(({ replica }) => replica)).size === directories.length,
    'a member has one directory',
  )
}

/** A stamp that is older than all retained tokens was checked by earlier claims. */
function isForeign({ serial, token }: HistoryStamp, record: HistoryRecord | null): boolean {
  return (
    record === null || serial > record.serial || (record.tokens[record.serial - serial] ?? token) !== token
  )
}
