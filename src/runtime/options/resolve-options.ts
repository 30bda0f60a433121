/**
 * Merges the sources of options: flags > environment > file > defaults. The caller supplies the parsed file and the
 * environment. Overridden values are validated too, so that removing an override cannot break a start.
 */

import type { ConfigFile } from './config-file.ts'
import { findMissingSecrets } from './missing-secrets.ts'
import { describeSource, type OptionProblem, type OptionSource } from './option-problem.ts'
import {
  environmentVariable,
  OPTION_NAMES,
  type OptionName,
  type OptionValues,
  specOf,
} from './option-table.ts'
import { findMisspelledVariables, findValueWarnings, isServiceLink } from './option-warnings.ts'
import { type ResolvedOptions, sourceOf } from './resolved-options.ts'
import { validateOptions } from './validate-options.ts'
import { secretKind } from './value-kinds.ts'

export type OptionInputs = {
  /** Texts of the flags that were given. */
  readonly flags: ReadonlyMap<OptionName, string>
  readonly environment: Readonly<Record<string, string | undefined>>
  readonly file: ConfigFile | null
  /** Applied to every path before it is parsed. */
  readonly expandPath?: (path: string) => string
}

export type Resolution = {
  /** Meaningful only when there are no problems. */
  readonly resolved: ResolvedOptions
  readonly problems: readonly OptionProblem[]
  /** Settings that are valid but probably unintended. */
  readonly warnings: readonly OptionProblem[]
}

type OptionInput = { readonly text: string; readonly source: OptionSource }

/** Secrets that can be given directly or in a file. Each pair is one setting for precedence. */
const SECRET_PAIRS = [
  ['password', 'password-file'],
  ['backup-key', 'backup-key-file'],
  ['backup-previous-key', 'backup-previous-key-file'],
] as const
const PRECEDENCE: readonly OptionSource['kind'][] = ['default', 'file', 'environment', 'flag']

export function resolveOptions(inputs: OptionInputs): Resolution {
  const { resolved, problems, warnings } = mergeOptions(inputs, OPTION_NAMES)
  return {
    resolved,
    problems:
      problems.length > 0
        ? problems
        : [...findMissingSecrets(resolved, inputs.environment), ...validateOptions(resolved)],
    warnings: [...warnings, ...findMisspelledVariables(inputs.environment)],
  }
}

/** Resolves only `names`, without checking their combination. Other options keep their defaults. */
export function mergeOptions(inputs: OptionInputs, names: readonly OptionName[]): Resolution {
  const problems: OptionProblem[] = [...(inputs.file?.problems ?? [])]
  const warnings: OptionProblem[] = []
  const values = Object.fromEntries(OPTION_NAMES.map((name) => [name, specOf(name).default]))
  const sources = new Map<OptionName, OptionSource>(OPTION_NAMES.map((name) => [name, { kind: 'default' }]))
  for (const name of names) {
    const all = inputsFor(name, inputs)
    for (const given of all) {
      const text = normalize(name, given.text, inputs)
      if (given === all.at(-1))
        warnings.push(...findValueWarnings(name, text, describeSource(name, given.source)))
      const value = specOf(name).kind.parse(text)
      if (value === null) {
        problems.push(invalidValue(name, given))
        continue
      }
      values[name] = value
      sources.set(name, given.source)
    }
  }
  const resolved = { values: values as OptionValues, sources }
  for (const [weaker, stronger] of findOverriddenSecrets(resolved)) {
    const message = `option ${stronger} overrides ${weaker} (${sourceOf(resolved, weaker)})`
    warnings.push({ where: sourceOf(resolved, stronger), message, allowed: null })
    values[weaker] = null
    sources.set(weaker, { kind: 'default' })
  }
  return { resolved, problems, warnings }
}

function findOverriddenSecrets({ sources }: ResolvedOptions): readonly (readonly [OptionName, OptionName])[] {
  const rank = (name: OptionName): number => PRECEDENCE.indexOf(sources.get(name)?.kind ?? 'default')
  return SECRET_PAIRS.flatMap(([direct, file]) => [[direct, file] as const, [file, direct] as const]).filter(
    ([weaker, stronger]) => rank(weaker) > 0 && rank(weaker) < rank(stronger),
  )
}

function normalize(name: OptionName, text: string, { expandPath }: OptionInputs): string {
  const { kind } = specOf(name)
  if (kind.isPath === true) return expandPath?.(text) ?? text
  return kind === secretKind ? text : text.trim()
}

/** Returns the values given for an option, in ascending order of precedence. */
function inputsFor(name: OptionName, inputs: OptionInputs): readonly OptionInput[] {
  const given: OptionInput[] = []
  const entry = inputs.file?.entries.get(name)
  if (inputs.file !== null && entry !== undefined) {
    const { line, column } = entry
    given.push({ text: entry.text, source: { kind: 'file', path: inputs.file.path, line, column } })
  }
  // Deployment tools pass unset variables as empty strings.
  const variable = inputs.environment[environmentVariable(name)]
  if (variable !== undefined && variable !== '' && !isServiceLink(environmentVariable(name), variable))
    given.push({ text: variable, source: { kind: 'environment' } })
  const flag = inputs.flags.get(name)
  if (flag !== undefined) given.push({ text: flag, source: { kind: 'flag' } })
  return given
}

function invalidValue(name: OptionName, given: OptionInput): OptionProblem {
  const spec = specOf(name)
  const shown = spec.secret === true ? 'the value' : JSON.stringify(given.text)
  return {
    where: describeSource(name, given.source),
    message: `option ${name}: ${shown} is not allowed`,
    allowed: `it must be ${spec.kind.allowed}`,
  }
}
