/** Admin commands read node options from the same sources, with the same precedence, as `holdfast start`. */
import { existsSync } from 'node:fs'
import { storageError } from '../../base/errors/errors.ts'
import { loadPassword, readOptionInputs } from '../../runtime/options/load-options.ts'
import { configurationError } from '../../runtime/options/option-problem.ts'
import type { OptionName } from '../../runtime/options/option-table.ts'
import { mergeOptions } from '../../runtime/options/resolve-options.ts'
import type { ResolvedOptions } from '../../runtime/options/resolved-options.ts'
import type { Login } from '../ask-node.ts'
import type { CommandContext } from '../command-context.ts'
import type { DirectoryFlags, NodeFlags } from '../node-flags.ts'

export type EnvironmentContext = Pick<CommandContext, 'environment'>

/** Resolves the options that are keys of `flags`; an undefined value means that the flag was not given. */
export async function loadSettings(
  flags: Readonly<Partial<Record<OptionName, string | undefined>>>,
  { environment }: EnvironmentContext,
): Promise<ResolvedOptions> {
  const given = Object.entries(flags).filter(([, text]) => text !== undefined) as [OptionName, string][]
  const inputs = await readOptionInputs(new Map(given), environment)
  const { resolved, problems } = mergeOptions(inputs, Object.keys(flags) as OptionName[])
  if (problems.length > 0) throw configurationError(problems)
  return resolved
}

export function isSet({ sources }: ResolvedOptions, name: OptionName): boolean {
  return sources.get(name)?.kind !== 'default'
}

export async function findLogin(
  { config, passwordFile, user: given }: NodeFlags,
  context: EnvironmentContext,
): Promise<Login> {
  const settings = await loadSettings({ config, password: undefined, 'password-file': passwordFile }, context)
  const password = settings.values.password ?? (await loadPassword(settings))
  const user = given || context.environment['HOLDFAST_USER'] || undefined
  if (user === undefined) return { password }
  if (password !== null) return { user, password }
  throw storageError('invalidConfiguration', {
    message: `user ${user} needs a password`,
    hint: 'Supply it with --password-file, HOLDFAST_PASSWORD_FILE or HOLDFAST_PASSWORD.',
  })
}

/** The data directory for an offline command. It must exist. */
export async function findDataDirectory(
  { config, dataDir }: DirectoryFlags,
  context: EnvironmentContext,
): Promise<string> {
  const directory = (await loadSettings({ config, 'data-dir': dataDir }, context)).values['data-dir']
  if (existsSync(directory)) return directory
  throw storageError('invalidConfiguration', {
    message: `the data directory ${directory} does not exist`,
    hint: 'Name it with --data-dir or --config.',
  })
}

/** Repeats the given flags, quoted for a shell, for a command that the output suggests. */
export function repeatFlags({
  config,
  dataDir,
  nodeId,
}: DirectoryFlags & { readonly nodeId?: string }): string {
  return showFlags({ config, 'data-dir': dataDir, 'node-id': nodeId })
}

/** As `repeatFlags`, for the flags that name a running node. */
export function repeatNodeFlags({ config, dataDir, address, http, redis }: NodeFlags): string {
  return showFlags({ config, 'data-dir': dataDir, address, http, redis })
}

function showFlags(values: Readonly<Record<string, string | undefined>>): string {
  return Object.entries(values)
    .map(([name, value]) => (value === undefined ? '' : ` --${name} ${quoteForShell(value)}`))
    .join('')
}

export function quoteForShell(word: string): string {
  return /^[\w./:@+-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`
}

/** How to start a node after an offline command without losing its options. */
export function startAdvice(flags: DirectoryFlags, { environment }: EnvironmentContext): string {
  const command = `holdfast start${repeatFlags(flags)}`
  if (flags.config || environment['HOLDFAST_CONFIG']) return `start it with: ${command}\n`
  return `start it with: ${command} [OPTIONS]\nuse the node's usual --config or flags as OPTIONS: the data directory stores neither the password nor the addresses\n`
}
