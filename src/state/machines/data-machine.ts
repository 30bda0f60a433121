/**
 * The state machine of a data group. Keys and table rows share it, and so they share a log: one entry can change both atomically.
 * The machine for keys executes every command, and passes the commands for a table's shard to `executeShardStep`.
 */

import type { ByteString } from '../../base/bytes.ts'
import type { FilteredKeys, Machine } from '../../base/machine.ts'
import type { KvCommand } from '../keys/command.ts'
import { kvCommands } from '../keys/command-table.ts'
import { keyCounterOf } from '../keys/keyspace/key-counts.ts'
import { createKvMachine } from '../keys/machine.ts'
import { carriedCommands } from '../keys/outbox/outbox-command.ts'
import { databasePrefixOf, shardPrefixLengthOf } from '../keys/record-keys.ts'
import type { Reply } from '../keys/reply.ts'
import { executeShardStep, isMetadataRead, makesShardGrow } from '../tables/shard/execute-shard.ts'
import { epochPrefixOf } from '../tables/shard/request-receipts.ts'
import { dataCommandVersion } from './command-versions.ts'

/** Each database has a filter of its keys, and each shard has one for each epoch of its receipts. */
const FILTERED_KEYS: FilteredKeys = {
  prefixOf(key) {
    const start = shardPrefixLengthOf(key)
    return start === null ? databasePrefixOf(key) : epochPrefixOf(key, start)
  },
  counterOf: keyCounterOf,
}

export function createDataMachine(
  maxValueBytes: number,
  v1MaxValueBytes: () => number,
): Machine<KvCommand, Reply> {
  return {
    ...createKvMachine({ maxValueBytes, v1MaxValueBytes, shards: executeShardStep }),
    readsOnlyMetadata: (command) => command.kind === 'shard' && isMetadataRead(command.args),
    minimumVersion: dataCommandVersion,
    filteredKeys: FILTERED_KEYS,
  }
}

/** The commands that Redis rejects when it is out of memory. */
export function makesStateGrow(command: KvCommand): boolean {
  if (shardsGainingRows(command).length > 0) return true
  if (command.kind === 'outbox') return carriedCommands(command.step).some(({ args }) => isGrowing(args))
  if (command.kind === 'transaction')
    return (
      command.commands.some(isGrowing) ||
      carriedCommands(command.atomic?.outbox).some(({ args }) => isGrowing(args))
    )
  return command.kind === 'client' && isGrowing(command.args)
}

const NO_SHARDS: readonly ByteString[] = []

export function shardsGainingRows(command: KvCommand): readonly ByteString[] {
  if (command.kind === 'shard') return makesShardGrow(command.args) ? [command.shard] : NO_SHARDS
  if (command.kind !== 'transaction' || command.atomic === undefined) return NO_SHARDS
  return command.atomic.shards.filter(({ args }) => makesShardGrow(args)).map(({ shard }) => shard)
}

function isGrowing(args: readonly ByteString[]): boolean {
  return kvCommands.get(args[0] as ByteString)?.info.flags.includes('denyoom') === true
}
