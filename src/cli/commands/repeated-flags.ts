/** Flags that are given more than once. Commander keeps only the last value, unless the flag is `repeatable`. */
import type { Command } from 'commander'
import { repeatable } from '../../cli-support/node-flags.ts'

/** Returns a set that receives a warning for each value that parsing overrides. The warnings omit the values, which may be secrets. */
export function watchRepeatedFlags(command: Command): ReadonlySet<string> {
  const [values, warnings] = [new Map<string, string>(), new Set<string>()]
  for (const option of command.options.filter(({ defaultValue }) => !Array.isArray(defaultValue)))
    command.on(`option:${option.name()}`, (value: string) => {
      // A flag of NAME=VALUE pairs keeps one value per name.
      const name = option.defaultValue instanceof Map ? ` ${value.slice(0, value.lastIndexOf('='))}` : ''
      const flag = `--${option.name()}${name}`
      if ((values.get(flag) ?? value) !== value)
        warnings.add(`${flag} is repeated; only its last value applies`)
      values.set(flag, value)
    })
  return warnings
}

/** Flags that select what a command copies or changes. A user who repeats one expects the command to cover every value. */
const SELECTING_FLAGS = new Set(['table', 'match', 'id'])

/** Fails the command at the second value of a selecting flag that is not `repeatable`. */
export function refuseRepeatedSelection(command: Command): void {
  for (const option of command.options) {
    if (!SELECTING_FLAGS.has(option.name()) || Array.isArray(option.defaultValue)) continue
    let first: string | undefined
    command.on(`option:${option.name()}`, (value: string) => {
      first ??= value
      if (value !== first)
        command.error(`error: --${option.name()} takes one value here; run the command once for each`)
    })
  }
}

/** Adds `--filter`. The action receives one expression that requires all of them. */
export function withFilterFlag(
  command: Command,
  description: string,
  { refusesEmpty = false } = {},
): Command {
  return command
    .addOption(repeatable('--filter <EXPRESSION>', `${description}; if repeated, all must match`))
    .hook('preAction', async () => {
      const filters = command.getOptionValue('filter') as readonly string[]
      // Pass on an empty last filter if the action refuses it: it may be an unset shell variable.
      const isJoined = filters.length > 1 && !(refusesEmpty && filters.at(-1)?.trim() === '')
      command.setOptionValue('filter', isJoined ? await joinFilters(command, filters) : filters.at(-1))
    })
}

/** Each filter must parse alone, because one such as `a) or (b` would escape its parentheses. */
async function joinFilters(command: Command, filters: readonly string[]): Promise<string> {
  const { parseSyntax } = await import('../../state/tables/filter/syntax/parse-syntax.ts')
  const terms = filters.filter((filter, at) => {
    try {
      return parseSyntax(filter, new Map()) !== null
    } catch (error) {
      return command.error(`error: cannot parse --filter number ${at + 1}: ${(error as Error).message}`)
    }
  })
  return terms.map((term) => `(${term})`).join(' and ')
}
