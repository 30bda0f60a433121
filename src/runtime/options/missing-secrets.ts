/**
 * Detects a secret that the operator meant to set, but that does not reach the node. The node would otherwise serve without a
 * password, or write backups in clear text. Problems never quote a value.
 */
import { suggest } from '../../base/display/suggest.ts'
import type { OptionProblem } from './option-problem.ts'
import { environmentVariable, OPTION_NAMES } from './option-table.ts'
import { isServiceLink } from './option-warnings.ts'
import { type ResolvedOptions, sourceOf } from './resolved-options.ts'

/** `resembles` matches the names that other products use for the secret. `waiver` is the option that declares it absent. */
const SECRETS = [
  { name: 'password', file: 'password-file', waiver: 'allow-no-password', resembles: /PASS|PWD/ },
  {
    name: 'backup-key',
    file: 'backup-key-file',
    waiver: 'allow-unencrypted-backups',
    resembles: /BACKUP.*KEY|ENCRYPT/,
  },
] as const

/** A reference to a variable anywhere in the value, or a whole value in the syntax of a shell or a template. */
const PLACEHOLDER =
  /\$\{[A-Za-z_]\w*(:?[-?=][^}]*)?\}|^(\$\([A-Za-z_]\w*\)|\$[A-Z_][A-Z\d_]*|%[A-Z_]+%|\{\{.*\}\})$/

export function findMissingSecrets(
  resolved: ResolvedOptions,
  environment: Readonly<Record<string, string | undefined>>,
): readonly OptionProblem[] {
  const { values } = resolved
  const known = OPTION_NAMES.map(environmentVariable)
  const variables = Object.entries(environment).filter(
    ([variable, value]) =>
      variable.startsWith('HOLDFAST_') && value !== undefined && !isServiceLink(variable, value),
  )
  const problems = SECRETS.flatMap(({ name, file, waiver, resembles }): readonly OptionProblem[] => {
    if (values[name] !== null || values[file] !== null || values[waiver]) return []
    const own = [name, file].map(environmentVariable)
    const allowed = `set ${own.join(' or ')} to a value, or remove the variable to run without a ${name}`
    return variables.flatMap(([where]) => {
      if (own.includes(where))
        return [{ where, message: `the variable is empty, so no ${name} is set`, allowed }]
      const isMeant =
        !known.includes(where) && (resembles.test(where) || own.includes(suggest(where, known) ?? ''))
      return isMeant ? [{ where, message: `unknown variable, and no ${name} is set`, allowed }] : []
    })
  })
  if (!PLACEHOLDER.test(values.password ?? '')) return problems
  const placeholder = {
    where: sourceOf(resolved, 'password'),
    message: 'option password: the value is a placeholder, and Holdfast does not expand variables',
    allowed:
      'set HOLDFAST_PASSWORD to the password itself, or save it in a password-file, which is read literally',
  }
  return [...problems, placeholder]
}
