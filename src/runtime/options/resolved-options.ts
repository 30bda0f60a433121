/** The value of every option, and the source that set it. */
import assert from 'node:assert/strict'
import { describeSource, type OptionSource } from './option-problem.ts'
import type { OptionName, OptionValues } from './option-table.ts'

export type ResolvedOptions = {
  readonly values: OptionValues
  readonly sources: ReadonlyMap<OptionName, OptionSource>
}

/** The source of the effective value, in a form that an operator can look up. */
export function sourceOf(resolved: ResolvedOptions, name: OptionName): string {
  const source = resolved.sources.get(name)
  assert(source !== undefined)
  return describeSource(name, source)
}
