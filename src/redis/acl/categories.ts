/** ACL categories, and the command names that a rule may use. */
import type { CommandFlag, CommandInfo } from '../../state/keys/command-info.ts'

/** In the order of ACL CAT. */
export const CATEGORIES: readonly string[] = (
  'keyspace read write set sortedset list hash string bitmap hyperloglog geo stream pubsub admin fast slow ' +
  'blocking dangerous connection transaction scripting'
).split(' ')

/** Commands of Redis 7.2 that Holdfast lacks. Rules may name them, so that rules written for Redis load unchanged. */
export const UNSUPPORTED_COMMANDS: ReadonlySet<string> = new Set(
  (
    'bgrewriteaof bgsave cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|count-failure-reports ' +
    'cluster|delslots cluster|delslotsrange cluster|failover cluster|flushslots cluster|forget cluster|meet ' +
    'cluster|myshardid cluster|replicate cluster|reset cluster|saveconfig cluster|set-config-epoch cluster|setslot ' +
    'cluster|slaves debug failover ' +
    'lastsave memory|doctor memory|malloc-stats memory|purge migrate ' +
    'module module|help module|list module|load module|loadex module|unload pfdebug pfselftest psync ' +
    'replconf replicaof restore-asking save script|debug shutdown slaveof sync'
  ).split(' '),
)

const CATEGORY_OF_FLAG: Readonly<Partial<Record<CommandFlag, readonly string[]>>> = {
  write: ['@write'],
  readonly: ['@read'],
  admin: ['@admin', '@dangerous'],
  pubsub: ['@pubsub'],
  fast: ['@fast'],
  blocking: ['@blocking'],
}

/** The categories that follow from the flags, and the command's own, each with its `@`. */
export function categoriesOf(info: CommandInfo): string[] {
  const categories = new Set(info.categories)
  for (const flag of info.flags) {
    for (const category of CATEGORY_OF_FLAG[flag] ?? []) categories.add(category)
  }
  // As in Redis, a read-only script is not in @read: granting reads must not grant scripts.
  if (categories.has('@scripting')) categories.delete('@read')
  if (!info.flags.includes('fast')) categories.add('@slow')
  return [...categories].sort()
}
