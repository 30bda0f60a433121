/** `holdfast user create`: a user with only the permissions that an application needs. */
import type { Command, Option } from 'commander'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import { repeatable, withNodeFlags } from '../../cli-support/node-flags.ts'
import { reportError } from '../../cli-support/report-error.ts'
import type { UserFlags } from '../user/create-user.ts'
import { ACTIONS } from '../user/permissions.ts'

const EXAMPLE = `
Example:
  holdfast user create app --table posts=query,insert --queue mail=add,work --keys 'session:*'`

export function addUserCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const create = program
    .command('user')
    .summary('create a user for an application')
    .command('create <name>')
    .summary('create a user with only the listed permissions')
    .description(
      'Creates a user with only the listed permissions, and prints its generated password. Repeat a flag for each name. ACTIONS is a comma-separated list; the default is all actions.',
    )
    .addOption(permissionFlag('table', 'NAME', "a table, or '*' for all"))
    .addOption(permissionFlag('queue', 'PATTERN', 'queues'))
    .addOption(permissionFlag('keys', 'PATTERN', 'keys'))
    .addOption(permissionFlag('channel', 'PATTERN', 'channels'))
    .addOption(repeatable('--command <NAME>', 'allow another Redis command on the keys of --keys'))
    .option('--database <NAME>', 'database of the tables', 'default')
    .option('--new-password-file <PATH>', "file whose first line becomes the user's password")
    .option('--replace', 'if the user exists, replace its permissions and keep its password')
    .option('--json', 'print the password, grants and ACL rules as JSON')
    .addHelpText('after', EXAMPLE)
  withNodeFlags(create)
    .optionsGroup('Connection options:')
    .option('--milvus <HOST[:PORT]>', 'Milvus address, for forwarded ports')
    .optionsGroup('Options:')
    .action(async (name: string, flags: UserFlags) => {
      const { createUser } = await import('../user/create-user.ts')
      try {
        await createUser(name, flags, context)
        finish(EXIT_OK)
      } catch (thrown) {
        reportError(context, 'cannot create the user', thrown)
        finish(EXIT_FAILED)
      }
    })
}

function permissionFlag(kind: keyof typeof ACTIONS, value: string, objects: string): Option {
  return repeatable(
    `--${kind} <${value}[=ACTIONS]>`,
    `allow actions on ${objects}: ${Object.keys(ACTIONS[kind]).join(', ')}`,
  )
}
