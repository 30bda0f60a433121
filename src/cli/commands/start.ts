/** `holdfast start`: runs a node until it is stopped. The flags are generated from the option table. */
import { type Command, Option } from 'commander'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { OPTION_NAMES, type OptionName, specOf } from '../../runtime/options/option-table.ts'
import { watchRepeatedFlags } from './repeated-flags.ts'

export function addStartCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const command = program
    .command('start')
    .summary('start a node')
    .description(
      'Starts a node. It bootstraps a new cluster if the data directory is empty and --join is not given.\n' +
        'Flags override HOLDFAST_* environment variables, which override the configuration file.',
    )
  for (const name of OPTION_NAMES)
    command.addOption(flagOf(name).helpGroup(`${specOf(name).section} options:`))
  const warnings = watchRepeatedFlags(command)
  command.action(async (flags: Readonly<Record<string, string | true>>) => {
    const { runNode } = await import('../start/run-node.ts')
    finish(await runNode(collectFlags(flags), warnings, context))
  })
}

function flagOf(name: OptionName): Option {
  const { kind, default: value, computedDefault, summary } = specOf(name)
  const shown = value === null || value === false ? computedDefault : kind.show(value)
  return new Option(
    kind.placeholder === '' ? `--${name}` : `--${name} <${kind.placeholder}>`,
    shown === undefined ? summary : `${summary} (default: ${shown})`,
  )
}

/** Maps the flags back to their option names, which commander converts to camel case. */
export function collectFlags(
  flags: Readonly<Record<string, string | true>>,
): ReadonlyMap<OptionName, string> {
  const collected = new Map<OptionName, string>()
  for (const name of OPTION_NAMES) {
    const value = flags[name.replaceAll(/-([a-z])/g, (_, letter: string) => letter.toUpperCase())]
    if (value !== undefined) collected.set(name, String(value))
  }
  return collected
}
