/**
 * The only error that a client's filter text can cause. Its message says what is wrong, where, and how to fix
 * it.
 */

import { editDistance } from '../../../base/display/suggest.ts'
import type { Text } from '../../../base/errors/reasons.ts'
import { ExplainedError, worded } from '../refusals/explain.ts'

/** The maximum number of suggestions for an unknown name. */
const NEAR_NAMES_MAX = 5

/** The position of a node that was built without a text. */
export const NO_POSITION = -1

export class FilterError extends ExplainedError {
  override readonly name = 'FilterError'
  /** Index into the expression's text, in UTF-16 units; the message counts from 1. */
  readonly position: number

  constructor(what: Text, position: number, hint: Text) {
    const place = position === NO_POSITION ? '' : ` (at character ${position + 1} of the filter)`
    super(worded`${what}${place}: ${hint}`)
    this.position = position
  }
}

/** The few candidates that are most similar to `name`, best first. */
export function nearNames(name: string, candidates: readonly string[]): readonly string[] {
  const wanted = name.toLowerCase()
  return candidates
    .map((candidate) => ({ candidate, distance: editDistance(wanted, candidate.toLowerCase()) }))
    .toSorted((left, right) => left.distance - right.distance)
    .slice(0, NEAR_NAMES_MAX)
    .map(({ candidate }) => candidate)
}

/** Lists the fields that are most similar to an unknown `name`, and says how many others there are. */
export function nearFields(name: string, fields: readonly { readonly name: string }[]): string {
  const near = nearNames(
    name,
    fields.map((field) => field.name),
  )
  const others = fields.length - near.length
  return `${near.join(', ')}${others > 0 ? ` and ${others} more` : ''}`
}
