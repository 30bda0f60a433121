/**
 * The value size limit for WAL entries of version 1, which do not carry their own. Replaying one under another limit would
 * drop an acknowledged write or apply a refused one. So a data directory records the limit at its first start, and a joining
 * node inherits it.
 *
 * Failure model: the record is replaced atomically before the node applies an entry. A corrupt record counts as missing, as in a
 * directory of the first release.
 */

import { crc32 } from 'node:zlib'
import type { ByteString } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import { CONTROL_GROUP } from '../../../base/ids.ts'
import { EntryKind } from '../../../base/log-entry.ts'
import type { Disk } from '../../../env/disk.ts'
import type { EngineStore } from '../../../env/engine.ts'
import { toReplicaFault } from '../../../replica/common/replica-fault.ts'
import { groupEngineName, readApplied } from '../../../replica/lifecycle/open-group.ts'
import { decodePayload } from '../../../replica/log/entry-payload.ts'
import type { AppliedRecord } from '../../../replica/state/engine-records.ts'
import type { KvCommand } from '../../../state/keys/command.ts'
import { decodeCommand } from '../../../state/keys/command-codec.ts'
import { VALUE_BYTES_MAX } from '../../../state/keys/value-limit.ts'
import { readAdvice, writeAdvice } from '../../../storage/advice-file.ts'
import { openSharedLog } from '../../../storage/log/open-shared-log.ts'
import type { RecoveredGroup } from '../../../storage/log/shared-log.ts'
import type { NodeOptions, World } from '../node-options.ts'

export const V1_LIMIT_FILE = 'v1-value-limit.json'

/** Call before the WAL is opened. `isMember`: the directory may hold entries already. */
export async function resolveV1Limit(world: World, options: NodeOptions, isMember: boolean): Promise<number> {
  const recorded = await readV1Limit(world.disk)
  const known = options.v1MaxValueBytes ?? recorded
  const limit = known ?? options.maxValueBytes
  if (known === null && isMember && limit < VALUE_BYTES_MAX) await refuseAmbiguousTail(world, options)
  if (limit !== recorded) await writeV1Limit(world.disk, limit)
  return limit
}

export async function writeV1Limit(disk: Disk, bytes: number): Promise<void> {
  const temporary = `${V1_LIMIT_FILE}.tmp`
  await writeAdvice(disk, temporary, { bytes, crc32: crc32(String(bytes)) })
  await disk.rename(temporary, V1_LIMIT_FILE)
  await disk.syncDirectory('')
}

async function readV1Limit(disk: Disk): Promise<number | null> {
  const found = (await readAdvice(disk, V1_LIMIT_FILE)) as { bytes?: unknown; crc32?: unknown } | null
  return typeof found?.bytes === 'number' && found.crc32 === crc32(String(found.bytes)) ? found.bytes : null
}

/**
 * Throws if the WAL has an unapplied write above this node's limit. The first release recorded neither its limit nor its
 * replies, so only the operator knows whether that write was accepted.
 */
async function refuseAmbiguousTail(
  world: World,
  { maxValueBytes, logSegmentBytes }: NodeOptions,
): Promise<void> {
  const log = await openSharedLog({
    ...world,
    ...(logSegmentBytes === undefined ? {} : { segmentBytes: logSegmentBytes }),
  })
  const recovered = log.takeRecovered()
  await log.close()
  for (const found of recovered) {
    if (found.group === CONTROL_GROUP || found.entries.length === 0) continue
    const bytes = largestUnappliedValue(found, await appliedOf(world.engines, found))
    if (bytes <= maxValueBytes) continue
    throw storageError('invalidConfiguration', {
      message: `the WAL of group ${found.group} holds a write of ${bytes} bytes from the previous release, above this node's max-value-size of ${maxValueBytes} bytes; the WAL does not record whether that release accepted it`,
      hint: 'Start once with --legacy-max-value-size set to the max-value-size that the previous release ran with (64MiB by default). No data was changed.',
    })
  }
}

/** Null: the engine is empty, missing or corrupt. Replica recovery handles the last two. */
async function appliedOf(engines: EngineStore, { group }: RecoveredGroup): Promise<AppliedRecord | null> {
  if (!(await engines.list()).includes(groupEngineName(group))) return null
  try {
    const engine = await engines.open(groupEngineName(group))
    try {
      return await readApplied(engine)
    } finally {
      await engine.close()
    }
  } catch (error) {
    if (toReplicaFault('the engine cannot be opened', error)?.kind === 'damaged') return null
    throw error
  }
}

function largestUnappliedValue({ base, entries }: RecoveredGroup, applied: AppliedRecord | null): number {
  const appliedIndex = applied?.position.index ?? 0
  // An engine that is behind the start of the WAL is replaced by a snapshot instead of being replayed.
  if (appliedIndex < base.index || (applied?.machineVersion ?? 1) >= FEATURE_VERSIONS.valueLimit) return 0
  let largest = 0
  for (const entry of entries) {
    if (entry.index <= appliedIndex || entry.kind !== EntryKind.command) continue
    const payload = decodePayload({ decode: decodeCommand }, entry.payload)
    if (payload.kind === 'version') break
    if (payload.kind !== 'commands') continue
    for (const args of payload.commands.flatMap(redisCommands)) largest = Math.max(largest, valueBytes(args))
  }
  return largest
}

function redisCommands(command: KvCommand): readonly (readonly ByteString[])[] {
  if (command.kind === 'transaction') return command.commands
  return command.kind === 'client' ? [command.args] : []
}

/** The value size that the arguments imply. APPEND, and RESTORE of a compressed payload, can produce a larger value. */
function valueBytes(args: readonly ByteString[]): number {
  const offset = args[0] === 'setrange' ? Number(args[2]) || 0 : 0
  const bytes = offset + args.slice(2).reduce((most, { length }) => Math.max(most, length), 0)
  // Ignore a value above the absolute maximum, because it was refused under any configured limit.
  return bytes > VALUE_BYTES_MAX ? 0 : bytes
}
