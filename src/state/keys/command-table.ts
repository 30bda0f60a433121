/**
 * All commands of the key-value state machine, by lower-case name. One row holds a command's metadata,
 * routing, documentation and executor. There is no other registry of commands.
 */
import type { KvCommandSpec } from './command-spec.ts'
import {
  dbsizeCommand,
  flushallCommand,
  flushdbCommand,
  holdfastKeyspaceCommand,
  swapdbCommand,
} from './commands/databases.ts'
import { publishCommand, spublishCommand } from './commands/publish.ts'
import {
  clusterCountkeysinslotCommand,
  clusterGetkeysinslotCommand,
  memoryUsageCommand,
} from './commands/subcommands.ts'
import { holdfastRevisionsCommand, holdfastWatchCommand } from './commands/watch.ts'
import { SCRIPT_COMMANDS } from './script/script-commands.ts'
import { BITMAP_COMMANDS } from './types/bitmap/bitmap-commands.ts'
import { GENERIC_COMMANDS } from './types/generic/generic-commands.ts'
import { GEO_COMMANDS } from './types/geo/geo-commands.ts'
import { HASH_COMMANDS } from './types/hash/hash-commands.ts'
import { HYPERLOGLOG_COMMANDS } from './types/hyperloglog/hyperloglog-commands.ts'
import { LIST_COMMANDS } from './types/list/list-commands.ts'
import { QUEUE_COMMANDS } from './types/queue/queue-commands.ts'
import { SET_COMMANDS } from './types/set/set-commands.ts'
import { SORTED_SET_COMMANDS } from './types/sorted-set/sorted-set-commands.ts'
import { STREAM_COMMANDS } from './types/stream/stream-commands.ts'
import { STRING_COMMANDS } from './types/string/string-commands.ts'

const SPECS: readonly KvCommandSpec[] = [
  ...BITMAP_COMMANDS,
  ...GENERIC_COMMANDS,
  ...GEO_COMMANDS,
  ...HASH_COMMANDS,
  ...HYPERLOGLOG_COMMANDS,
  ...LIST_COMMANDS,
  ...QUEUE_COMMANDS,
  ...SCRIPT_COMMANDS,
  ...SET_COMMANDS,
  ...SORTED_SET_COMMANDS,
  ...STREAM_COMMANDS,
  ...STRING_COMMANDS,
  clusterCountkeysinslotCommand,
  clusterGetkeysinslotCommand,
  dbsizeCommand,
  flushallCommand,
  flushdbCommand,
  holdfastKeyspaceCommand,
  holdfastRevisionsCommand,
  holdfastWatchCommand,
  memoryUsageCommand,
  publishCommand,
  spublishCommand,
  swapdbCommand,
]

export const kvCommands: ReadonlyMap<string, KvCommandSpec> = new Map(
  SPECS.map((spec) => [spec.info.name, spec]),
)
