/** Defines the flags of `holdfast import redis`. */
import type { Command } from 'commander'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { withNodeFlags, withOfflineFlag } from '../../cli-support/node-flags.ts'
import type { RedisImportFlags } from '../../transfer/import/redis/import-redis.ts'

export function addRedisImport(
  parent: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  withOfflineFlag(withNodeFlags(parent.command('redis')))
    .summary('copy the keys of a running Redis, Valkey or Kvrocks server')
    .description(
      'Copies keys with their expiries, and function libraries, then reads each key back to verify it. ' +
        'It only reads from the source. It names what it could not copy, and then exits with status 1.',
    )
    .requiredOption(
      '--from <URL>',
      'redis[s]://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE] (password env: REDISCLI_AUTH)',
    )
    .option('--match <PATTERN>', 'copy only the keys that match this glob pattern', '*')
    .option('--replace', 'overwrite keys and libraries that exist in Holdfast with other contents')
    .action(async (flags: RedisImportFlags) => {
      const { importRedis } = await import('../../transfer/import/redis/import-redis.ts')
      finish(await importRedis(flags, context))
    })
}
