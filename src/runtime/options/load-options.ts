/** Loads the files that options refer to: the configuration file, the password file and the backup key file. */

import { existsSync } from 'node:fs'
import { storageError } from '../../base/errors/errors.ts'
import { BackupKey } from '../../server/backup/objects/backup-key.ts'
import { CONFIG_FILE_BYTES_MAX, type ConfigFile, parseConfigFile } from './config-file.ts'
import { expandHome } from './expand-home.ts'
import { configurationError, describeProblem, type OptionProblem } from './option-problem.ts'
import { environmentVariable, OPTIONS, type OptionName } from './option-table.ts'
import { describePlaceholder } from './option-warnings.ts'
import type { OptionInputs } from './resolve-options.ts'
import { resolveOptions } from './resolve-options.ts'
import { type ResolvedOptions, sourceOf } from './resolved-options.ts'
import { readTextFile } from './text-file.ts'

const PASSWORD_FILE_BYTES_MAX = 4_096

/** Throws one error that lists all problems. */
export async function loadOptions(
  flags: ReadonlyMap<OptionName, string>,
  context: { readonly environment: OptionInputs['environment']; writeError(text: string): void },
): Promise<ResolvedOptions> {
  const { resolved, problems, warnings } = resolveOptions(await readOptionInputs(flags, context.environment))
  for (const warning of warnings) context.writeError(`holdfast: warning: ${describeProblem(warning)}\n`)
  const all = [...problems, ...findUnexpandedDataDirectory(resolved)]
  if (all.length > 0) throw configurationError(all)
  return resolved
}

/**
 * With an unexpanded variable in `data-dir`, the node would start empty, outside the volume that the operator meant. A directory
 * that already has such a name still opens.
 */
export function findUnexpandedDataDirectory(resolved: ResolvedOptions): readonly OptionProblem[] {
  const path = resolved.values['data-dir']
  const placeholder = describePlaceholder(path, false)
  if (placeholder === null || existsSync(path)) return []
  return [
    {
      where: sourceOf(resolved, 'data-dir'),
      message: `option data-dir: the path contains ${placeholder}, and Holdfast does not expand variables`,
      allowed: 'write the path itself, or set HOLDFAST_DATA_DIR to it',
    },
  ]
}

/** Reads the configuration file that the flags or the environment name, if any. */
export async function readOptionInputs(
  flags: OptionInputs['flags'],
  environment: OptionInputs['environment'],
): Promise<OptionInputs> {
  const expandPath = (path: string): string => expandHome(path, environment)
  const path = flags.get('config') ?? (environment[environmentVariable('config')] || undefined)
  const file = path === undefined ? null : await readConfigFile(expandPath(path))
  return { flags, environment, file, expandPath }
}

async function readConfigFile(path: string): Promise<ConfigFile> {
  return parseConfigFile(path, await readTextFile(path, CONFIG_FILE_BYTES_MAX, 'the configuration file'))
}

/** The effective password, from the option or its file; null if clients need none. */
export async function loadPassword(resolved: ResolvedOptions): Promise<string | null> {
  const path = resolved.values['password-file']
  if (path === null) return resolved.values.password

  const text = await readTextFile(path, PASSWORD_FILE_BYTES_MAX, 'the password file')
  const password = OPTIONS.password.kind.parse(firstLine(text))
  if (password !== null) return password
  const message = `the first line of ${path} is ${firstLine(text) === '' ? 'empty' : `not ${OPTIONS.password.kind.allowed}`}`
  const hint = `Save the password as the first line of the password file (${sourceOf(resolved, 'password-file')}).`
  throw storageError('invalidConfiguration', { message, hint })
}

/** The backup key, from the option or its file; null if backups are not encrypted. */
export async function loadBackupKey(
  resolved: ResolvedOptions,
  option: 'backup-key' | 'backup-previous-key' = 'backup-key',
): Promise<BackupKey | null> {
  const path = resolved.values[`${option}-file`]
  const text = resolved.values[option]
  return path === null ? (text === null ? null : BackupKey.parse(text)) : readBackupKey(path)
}

async function readBackupKey(path: string): Promise<BackupKey> {
  const text = await readTextFile(path, PASSWORD_FILE_BYTES_MAX, 'the key file')
  const key = BackupKey.parse(firstLine(text))
  if (key !== null) return key
  throw storageError('invalidConfiguration', {
    message: `the first line of ${path} is not a backup key; it must be ${OPTIONS['backup-key'].kind.allowed}`,
    hint: 'Check the file, or generate a new key with openssl rand -hex 32.',
  })
}

function firstLine(text: string): string {
  return (text.split('\n')[0] ?? '').trim()
}
