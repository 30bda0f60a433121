/**
 * Decides which folder of a shared store this cluster may write and collect, and begins a new one if its data is a copy or was rolled
 * back (docs/internals/formats/table-snapshots.md#folders). Such data keeps its cluster ID, and allocates the same snapshot IDs
 * as its original.
 *
 * Failure model: a claim is committed before it is stored, so the folder holds no claim of this history that its catalog lacks. If two
 * histories claim at once, at least one of them sees the other's claim, and leaves the folder.
 */
import { Buffer } from 'node:buffer'
import { storageError } from '../../../base/errors/errors.ts'
import { randomHex } from '../../../env/random.ts'
import type { SnapshotFolder, TableSnapshotState } from '../../../state/tables/snapshot/snapshot-state.ts'
import { drawClusterId } from '../../../storage/identity.ts'
import { areCopies, directoriesToRecord } from '../format/directory-reports.ts'
import type { RunSource } from '../objects/run-reader.ts'
import { objectsUnder, subStore } from '../objects/store-prefix.ts'
import type { SnapshotContext } from './snapshot-context.ts'
import {
  clusterDirectory,
  manifestObject,
  parseFolderObject,
  readSnapshotManifest,
} from './snapshot-manifest.ts'
import { inDirectory } from './snapshot-stores.ts'

/** An attempt to export a snapshot. */
type ExportKey = { readonly id: number; readonly epoch: number }
export type FolderClaim = { readonly name: string; readonly serial: number; readonly token: string }

const CLAIM_PREFIX = 'claim-'
const TOKENS_MAX = 32
const TOKEN_BYTES = 6
const ATTEMPTS_MAX = 8

/** The folder's record, unless the cluster has inherited it from a backup. */
function ownRecord({ folder }: TableSnapshotState, clusterId: string): SnapshotFolder | null {
  return folder?.clusterId === clusterId ? folder : null
}

/** The ID of the cluster's folder as of `state`, without checking the store. */
export function folderOf(state: TableSnapshotState, clusterId: string): string {
  return ownRecord(state, clusterId)?.id ?? clusterId
}

/** Returns the ID of the folder. An export needs a new claim, which no earlier copy of the data has. Garbage collection passes null. */
export async function claimFolder(
  context: SnapshotContext,
  root: RunSource,
  attempt: ExportKey | null,
): Promise<string> {
  const { catalog, stores, options } = context
  // No other cluster uses a store in the data directory.
  if (options.store === null) return folderOf(catalog.known, stores.clusterId)
  for (let count = 0; count < ATTEMPTS_MAX; count++) {
    const id = await tryClaim(context, root, attempt)
    if (id !== null) return id
  }
  throw storageError('groupUnavailable', { message: 'other exports keep claiming the snapshot folder' })
}

/** Null if a concurrent claim has changed the record or the folder. */
async function tryClaim(
  context: SnapshotContext,
  root: RunSource,
  attempt: ExportKey | null,
): Promise<string | null> {
  const { catalog, stores, random, logger } = context
  const { clusterId } = stores
  const folderAt = (id: string): RunSource => inDirectory(root, clusterDirectory(id))
  const current = folderOf(await catalog.read(), clusterId)
  const { state, isForeign } = await checkClaims(context, folderAt(current))
  if (folderOf(state, clusterId) !== current) return null
  const record = ownRecord(state, clusterId)
  const reports = await context.directories()
  const recorded = record?.directories ?? []
  const hasDiverged =
    isForeign ||
    (record === null
      ? await hasForeignObjects(context, folderAt(current), attempt)
      : context.options.isLeased !== true && areCopies(recorded, reports))
  if (!hasDiverged && attempt === null && record !== null) return current
  const token = randomHex(random, TOKEN_BYTES)
  const next: SnapshotFolder = {
    clusterId,
    id: hasDiverged ? drawClusterId(random) : current,
    serial: (state.folder?.serial ?? 0) + 1,
    tokens: [token, ...(record?.tokens ?? [])].slice(0, TOKENS_MAX),
    directories: directoriesToRecord(context.members(), recorded, reports),
  }
  const { folder } = await catalog.change({ kind: 'claimFolder', folder: next })
  if (folder?.tokens.includes(token) !== true) return null
  if (hasDiverged)
    logger.warning('the data was copied or rolled back; beginning a new snapshot folder', {
      folder: next.id,
      former: current,
    })
  if (attempt === null) return next.id
  await folderAt(next.id).store.put(`${CLAIM_PREFIX}${next.serial}-${token}`, Buffer.from(clusterId))
  return (await checkClaims(context, folderAt(next.id))).isForeign ? null : next.id
}

export async function listClaims({ store }: RunSource): Promise<readonly FolderClaim[]> {
  const claims: FolderClaim[] = []
  for await (const { name } of objectsUnder(store, CLAIM_PREFIX)) {
    const [, serial, token = ''] = /^claim-(\d+)-([0-9a-f]+)$/.exec(name) ?? []
    if (serial !== undefined) claims.push({ name, serial: Number(serial), token })
  }
  return claims
}

/** Lists first, so that the state has the token of every listed claim that this history has made. */
async function checkClaims(
  { catalog, stores }: SnapshotContext,
  folder: RunSource,
): Promise<{ readonly state: TableSnapshotState; readonly isForeign: boolean }> {
  const claims = await listClaims(folder)
  const state = await catalog.read()
  const record = ownRecord(state, stores.clusterId)
  // A claim that is older than all retained tokens was checked by earlier claims.
  const isForeign = claims.some(
    ({ serial, token }) =>
      record === null || serial > record.serial || (record.tokens[record.serial - serial] ?? token) !== token,
  )
  return { state, isForeign }
}

/**
 * Checks a folder without claims, as release 0.11 writes it. An object is foreign if its snapshot ID is not allocated yet, if no export
 * attempt of this history can have written it, or if it is the manifest of another snapshot under a pending ID.
 */
async function hasForeignObjects(
  { catalog }: SnapshotContext,
  { store }: RunSource,
  attempt: ExportKey | null,
): Promise<boolean> {
  const names: string[] = []
  for await (const { name } of objectsUnder(store, '')) names.push(name)
  const { snapshots, nextId } = await catalog.read()
  const pending = new Map(snapshots.filter(({ phase }) => phase === 'PENDING').map((one) => [one.id, one]))
  for (const name of names) {
    const { snapshot: id = 0, epoch = 0 } = parseFolderObject(name) ?? {}
    if (id >= nextId || (id === attempt?.id && epoch === attempt.epoch)) return true
    const own = pending.get(id)
    if (own === undefined) continue
    if (epoch > own.epoch) return true
    if (!name.endsWith(manifestObject(epoch))) continue
    const { manifest } = await readSnapshotManifest(subStore(store, String(id)), epoch, null)
    if (manifest.createdMs !== own.createdMs) return true
  }
  return false
}
