/** Maps the options of `open()` onto the server's option table. No option comes from the environment or a file. */

import type { OpenOptions } from '../../api/api.ts'
import { checkOptions } from '../../api/arguments.ts'
import { configurationError } from '../../runtime/options/option-problem.ts'
import { OPTION_NAMES, type OptionName } from '../../runtime/options/option-table.ts'
import { resolveOptions } from '../../runtime/options/resolve-options.ts'
import type { ResolvedOptions } from '../../runtime/options/resolved-options.ts'
import type { Listeners } from '../../runtime/start-runtime.ts'

/**
 * Matches the server options that `settings` accepts. The other options concern a process or a cluster, or have a
 * counterpart in `OpenOptions`.
 */
const SETTING =
  /^(max|min|backup|archive|snapshot|restore|scrub|resume|alert|hold|legacy|client|allow)-|^(log-level|node-id|groups|password-file|drain-timeout|advertise-host|force-insecure-bind)$/

export function resolveEmbeddedOptions(options: OpenOptions): {
  resolved: ResolvedOptions
  listeners: Listeners
} {
  const { dataDir, password, procedures, settings = {} } = options
  const { host, redis, milvus, http } = options.listen ?? {}
  checkOptions(
    'settings',
    settings,
    OPTION_NAMES.filter((name) => SETTING.test(name)),
  )
  const given = {
    ...settings,
    'log-level': settings['log-level'] ?? 'warning',
    'data-dir': dataDir,
    host,
    password,
    procedures,
    'redis-port': redis ?? 0,
    'milvus-port': milvus ?? 0,
    'http-port': http ?? 0,
    'peer-port': 0,
  }
  const flags = new Map<OptionName, string>()
  for (const [name, value] of Object.entries(given))
    if (isGiven(value)) flags.set(name as OptionName, String(value))
  const { resolved, problems } = resolveOptions({ flags, environment: {}, file: null })
  if (problems.length > 0)
    throw configurationError(problems.map((problem) => ({ ...problem, where: 'open()' })))
  if ([redis, milvus, http].some(isGiven)) refuseIgnoredPassword(resolved)
  return {
    resolved,
    listeners: { redis: isGiven(redis), milvus: isGiven(milvus), http: isGiven(http), peer: false },
  }
}

/** The variables protect `holdfast start`, so an operator who sets one expects it to protect these ports too. */
function refuseIgnoredPassword({ values }: ResolvedOptions): void {
  if ((values.password ?? values['password-file']) !== null || values['allow-no-password']) return
  const where = ['HOLDFAST_PASSWORD', 'HOLDFAST_PASSWORD_FILE'].find(
    (name) => process.env[name] !== undefined,
  )
  if (where === undefined) return
  const message = 'open() does not read this variable, so the ports in listen would have no password'
  const allowed = "pass the option password, or the setting 'password-file' or 'allow-no-password'"
  throw configurationError([{ where, message, allowed }])
}

function isGiven(value: unknown): boolean {
  return value !== undefined && value !== null
}
