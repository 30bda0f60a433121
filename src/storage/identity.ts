/**
 * The `identity` file in the root of the data directory, which records the node that owns it
 * (docs/internals/formats/identity.md).
 *
 * Failure model: the record is replaced atomically (temporary file, datasync, rename, directory sync), so a
 * crash leaves the old record or the new one. Anything else is corruption and aborts startup, because a node
 * that generated a new identity over an old log could vote twice. The first record is durable before anything
 * else is created in the directory. Each incarnation is durable before the node sends any message, so no two
 * runs use the same (node, incarnation).
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { crc32 } from 'node:zlib'
import { StorageError } from '../base/errors/errors.ts'
import { FORMAT_VERSIONS } from '../base/format-versions.ts'
import { isNodeId, makeNodeId, type NodeId, type ReplicaId } from '../base/ids.ts'
import { type Disk, DiskFault } from '../env/disk.ts'
import { type Random, randomHex } from '../env/random.ts'
import { identityError } from './identity-error.ts'

export const IDENTITY_FILE = 'identity'
export const IDENTITY_FORMAT = FORMAT_VERSIONS.identity
const TEMPORARY_FILE = 'identity.tmp'
/** The identity of a node that is being restored from a backup: `restored-identity.ts`. */
export const RESTORING_FILE = 'identity.restoring'
/** Relates the directory to a backup location: `server/backup/restore/directory-marker.ts`. */
export const WRITER_MARKER_FILE = 'writer.json'
const IDENTITY_BYTES_MAX = 4_096
const HEX_32_PATTERN = /^[0-9a-f]{32}$/
const FRAME_PATTERN = /^(\{[^\n]*\}\n)crc32 ([0-9a-f]{8})\n$/

/** Files that hold no stored data. A directory with only these counts as empty. */
const IGNORED_NAMES: ReadonlySet<string> = new Set([
  TEMPORARY_FILE,
  WRITER_MARKER_FILE,
  'LOCK',
  'lost+found',
  'endpoints.json',
  'endpoints.json.tmp',
  'demo.json',
  'demo.json.tmp',
])

export type Identity = {
  /** Null only between a joining node's first start and the cluster's reply. */
  readonly clusterId: string | null
  readonly nodeId: NodeId
  readonly origin: 'created' | 'joined'
  /** Null until the control group assigns it. */
  readonly replicaId: ReplicaId | null
  /** 32 random hexadecimal digits that distinguish this directory from another with the same node ID. */
  readonly directoryId: string
  /** The number of starts, including the current one, which is already durable. */
  readonly incarnation: number
}

export type IdentityRequest = {
  /** The ID that the operator requested. If null, the stored ID is used or a new one is generated. */
  readonly nodeId: NodeId | null
  /** Used instead of a random ID when `nodeId` is null and the directory has no ID yet. */
  readonly defaultNodeId?: NodeId | undefined
  /** Whether the node was started with a `--join` that may name another cluster than its own. */
  readonly joins: boolean
}

/**
 * Reads the record, or creates it on the first start, and increments the incarnation. Durable on return. A
 * node that joined earlier may be restarted with the same `--join`. A node that bootstrapped its own cluster
 * may not, because its data would then belong to two clusters.
 */
export async function openIdentity(disk: Disk, random: Random, request: IdentityRequest): Promise<Identity> {
  const found = await readIdentity(disk)
  if (found === null) {
    await refuseUnlessEmpty(disk)
    const first = makeFirst(random, request)
    await writeIdentity(disk, first)
    return first
  }
  if (request.nodeId !== null && request.nodeId !== found.nodeId && !hasProvisionalId(found)) {
    throw identityError.otherNode(found.nodeId, request.nodeId)
  }
  if (request.joins && found.origin === 'created')
    throw identityError.alreadyInCluster(found.clusterId ?? '?')
  const nodeId = (hasProvisionalId(found) ? (request.nodeId ?? request.defaultNodeId) : null) ?? found.nodeId
  const next = { ...found, nodeId, incarnation: found.incarnation + 1 }
  await writeIdentity(disk, next)
  return next
}

/**
 * The provisional ID of a node that was restored without one. It is derived from the directory ID, so that startup can
 * recognise and replace it.
 */
export function provisionalNodeId(directoryId: string): NodeId {
  return makeNodeId(`node-${directoryId.slice(0, 12)}`)
}

/** True only before the first start, when no peer knows the node yet. */
export function hasProvisionalId({ nodeId, directoryId, incarnation }: Identity): boolean {
  return incarnation === 1 && nodeId === provisionalNodeId(directoryId)
}

/** Records whether a node without data will bootstrap a cluster or join one. Durable on return. */
export async function changeOrigin(
  disk: Disk,
  random: Random,
  identity: Identity,
  origin: Identity['origin'],
): Promise<Identity> {
  assert(identity.replicaId === null, 'a cluster member cannot change its origin')
  const next = { ...identity, origin, clusterId: origin === 'created' ? drawClusterId(random) : null }
  await writeIdentity(disk, next)
  return next
}

/** Records the cluster ID and replica ID, which are assigned once and never change. Durable on return. */
export async function assignReplica(
  disk: Disk,
  identity: Identity,
  assigned: { readonly clusterId: string; readonly replicaId: ReplicaId },
): Promise<Identity> {
  assert(
    identity.clusterId === null || identity.clusterId === assigned.clusterId,
    'a node cannot change its cluster',
  )
  assert(
    identity.replicaId === null || identity.replicaId === assigned.replicaId,
    'a node cannot change its replica ID',
  )
  const next = { ...identity, ...assigned }
  await writeIdentity(disk, next)
  return next
}

/** Returns null if the file does not exist, and throws if it is not exactly a valid record. */
export async function readIdentity(disk: Disk, name: string = IDENTITY_FILE): Promise<Identity | null> {
  if (!(await disk.exists(name))) return null
  const file = await disk.open(name, 'read')
  try {
    const size = await file.size()
    if (size > IDENTITY_BYTES_MAX)
      throw identityError.corrupt(`${size} bytes, at most ${IDENTITY_BYTES_MAX} expected`)
    return decodeIdentity(await file.read(0, size))
  } finally {
    await file.close()
  }
}

/** Rewrites the file unless it holds `identity`. Returns what was wrong, or null. */
export async function repairIdentity(disk: Disk, identity: Identity): Promise<string | null> {
  const wrong = await readIdentity(disk).then(
    (found) => {
      if (found === null) return 'the file is missing'
      return encodeIdentity(found).equals(encodeIdentity(identity))
        ? null
        : 'the file holds a different record'
    },
    (error: unknown) => {
      const isCorrupt = error instanceof StorageError || (error instanceof DiskFault && error.errno === 'EIO')
      if (!isCorrupt) throw error
      return error.message
    },
  )
  if (wrong !== null) await writeIdentity(disk, identity)
  return wrong
}

export async function writeIdentity(
  disk: Disk,
  identity: Identity,
  target: typeof IDENTITY_FILE | typeof RESTORING_FILE = IDENTITY_FILE,
): Promise<void> {
  const bytes = encodeIdentity(identity)
  assert.deepEqual(decodeIdentity(bytes), identity, 'an identity must read back as it was written')
  if (await disk.exists(TEMPORARY_FILE)) await disk.remove(TEMPORARY_FILE)
  const file = await disk.open(TEMPORARY_FILE, 'create')
  try {
    await file.writeAndSync([bytes], 0)
  } finally {
    await file.close()
  }
  await disk.rename(TEMPORARY_FILE, target)
  await disk.syncDirectory('')
}

export function encodeIdentity(identity: Identity): Buffer {
  const { clusterId, nodeId, origin, replicaId, directoryId, incarnation } = identity
  const line = `${JSON.stringify({ format: IDENTITY_FORMAT, clusterId, nodeId, origin, replicaId, directoryId, incarnation })}\n`
  const bytes = Buffer.from(`${line}crc32 ${checksum(line)}\n`, 'latin1')
  assert(bytes.length <= IDENTITY_BYTES_MAX)
  return bytes
}

export function decodeIdentity(bytes: Buffer): Identity {
  const frame = FRAME_PATTERN.exec(bytes.toString('latin1'))
  if (frame === null) throw identityError.corrupt('not two lines of an identity record')
  const [, line, stated] = frame
  assert(line !== undefined && stated !== undefined)
  const computed = checksum(line)
  if (computed !== stated)
    throw identityError.corrupt(`checksum mismatch: stored ${stated}, computed ${computed}`)
  return checkFields(parseLine(line))
}

function checksum(line: string): string {
  return crc32(Buffer.from(line, 'latin1')).toString(16).padStart(8, '0')
}

function parseLine(line: string): Readonly<Record<string, unknown>> {
  try {
    return JSON.parse(line) as Record<string, unknown>
  } catch (error) {
    throw identityError.corrupt(`the checksum matches, but the record is not JSON (${String(error)})`)
  }
}

function checkFields(record: Readonly<Record<string, unknown>>): Identity {
  const { format, clusterId, nodeId, origin, replicaId, directoryId, incarnation, ...unknown } = record
  if (!isCount(format)) throw identityError.corrupt(`field format is ${JSON.stringify(format)}`)
  if (format > IDENTITY_FORMAT) throw identityError.newerFormat(format, IDENTITY_FORMAT)
  if (format < IDENTITY_FORMAT) throw identityError.corrupt(`format ${format} never existed`)
  const wrong = (field: string): never => {
    throw identityError.corrupt(`field ${field} is ${JSON.stringify(record[field])}`)
  }
  for (const field of Object.keys(unknown)) wrong(field)
  if (clusterId !== null && !(typeof clusterId === 'string' && HEX_32_PATTERN.test(clusterId)))
    return wrong('clusterId')
  if (typeof nodeId !== 'string' || !isNodeId(nodeId)) return wrong('nodeId')
  if (origin !== 'created' && origin !== 'joined') return wrong('origin')
  if (replicaId !== null && !isCount(replicaId)) return wrong('replicaId')
  if (typeof directoryId !== 'string' || !HEX_32_PATTERN.test(directoryId)) return wrong('directoryId')
  if (!isCount(incarnation)) return wrong('incarnation')
  if (clusterId === null && (origin === 'created' || replicaId !== null)) return wrong('clusterId')
  return { clusterId, nodeId, origin, replicaId: replicaId as ReplicaId | null, directoryId, incarnation }
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 1
}

/** Whether a directory with this entry is not empty. */
export function holdsData(name: string): boolean {
  return !name.startsWith('.') && !IGNORED_NAMES.has(name)
}

export async function refuseUnlessEmpty(disk: Disk): Promise<void> {
  const names = await disk.list('')
  if (names.includes(RESTORING_FILE)) throw identityError.unfinishedRestore()
  const foreign = names.filter(holdsData)
  if (foreign.length > 0) throw identityError.missing(foreign)
}

export function makeFirst(random: Random, request: IdentityRequest): Identity {
  const nodeId = request.nodeId ?? request.defaultNodeId ?? `node-${randomHex(random, 6)}`
  assert(isNodeId(nodeId))
  const clusterId = request.joins ? null : drawClusterId(random)
  const origin = request.joins ? 'joined' : 'created'
  return { clusterId, nodeId, origin, replicaId: null, directoryId: randomHex(random, 16), incarnation: 1 }
}

export function drawClusterId(random: Random): string {
  return randomHex(random, 16)
}
