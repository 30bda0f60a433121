/** Detects settings that are valid but probably unintended. Warnings never quote a secret. */

import { suggest } from '../../base/display/suggest.ts'
import type { OptionProblem } from './option-problem.ts'
import { environmentVariable, OPTION_NAMES, type OptionName, specOf } from './option-table.ts'
import { REPLACEMENT_CHARACTER } from './text-file.ts'

/** Environment variables that admin commands read. They are often set in a node's environment too, so they cause no warning. */
const ADMIN_VARIABLE = /^HOLDFAST_(USER|TLS(_(CA_FILE|CERT_FILE|KEY_FILE|SERVER_NAME))?)$/

/** For a Service named holdfast-peer, Kubernetes sets HOLDFAST_PEER_PORT=tcp://… and related variables in every pod. */
export function isServiceLink(variable: string, value: string): boolean {
  if (/_SERVICE_(HOST|PORT)|_PORT_\d+_/.test(variable)) return true
  return variable.endsWith('_PORT') && /^(tcp|udp|sctp):\/\//.test(value)
}

export function findValueWarnings(name: OptionName, text: string, where: string): readonly OptionProblem[] {
  const warn = (message: string, allowed: string): readonly OptionProblem[] => [
    { where, message: `option ${name} ${message}`, allowed },
  ]
  const { kind, secret = false } = specOf(name)
  const placeholder = describePlaceholder(text, secret)
  if (placeholder !== null)
    return warn(
      `contains ${placeholder}, which is used literally`,
      `variables are not expanded: set ${environmentVariable(name)} to the value`,
    )
  if (kind.isPath === true && text.startsWith('~'))
    return warn(
      `uses ${text} literally, relative to the working directory`,
      'use the absolute path of the data',
    )
  if (text !== text.trim())
    return warn('begins or ends with whitespace', 'the whitespace is part of the value')
  if (/[\u00a0\u200b]/.test(text))
    return warn('contains a no-break or zero-width space', 'it is part of the value')
  if (text.includes(REPLACEMENT_CHARACTER) && !secret)
    return warn('contains invalid UTF-8', 'save the value as UTF-8')
  if (/^["'“‘„].*["'”’“]$/.test(text)) return warn('includes quotation marks', 'they are part of the value')
  return []
}

export function describePlaceholder(text: string, isSecret: boolean): string | null {
  const name = /\$[{(]([A-Za-z_]\w*)(:?[-?=][^})]*)?[})]/.exec(text)?.[1]
  if (name !== undefined) return `a reference to the variable ${name}`
  const bare = /^\$[A-Z_][A-Z\d_]*(?=\/|$)|^%[A-Z_]+%|\{\{.*\}\}/.exec(text)?.[0]
  if (bare === undefined) return null
  return isSecret ? 'what looks like a placeholder' : `the placeholder ${bare}`
}

export function findMisspelledVariables(
  environment: Readonly<Record<string, string | undefined>>,
): readonly OptionProblem[] {
  const known = OPTION_NAMES.map(environmentVariable)
  return Object.entries(environment).flatMap(([variable, value = '']) => {
    if (!variable.startsWith('HOLDFAST_') || known.includes(variable) || isServiceLink(variable, value))
      return []
    if (ADMIN_VARIABLE.test(variable)) return []
    const nearest = suggest(variable, known)
    return nearest === null
      ? []
      : [{ where: variable, message: 'unknown variable', allowed: `did you mean ${nearest}?` }]
  })
}
