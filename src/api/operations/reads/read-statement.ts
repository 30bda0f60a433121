/** A read in a transaction. */
import type { Planner, ResultShape } from '../../../server/tables/statements/row-plan.ts'
import { invalidArgument } from '../../arguments.ts'
import type { MayPack } from '../../packed-rows.ts'
import type { RelatedRead } from '../../related-arguments.ts'
import { planRelated, type RelatedPlan } from '../relations/plan-related.ts'
import { checkReadOptions, type DrawSeed, type ReadArguments, rowReadOf } from './row-reads.ts'

const READS = ['get', 'query', 'page', 'count', 'aggregate'] as const

export type ReadStatement = readonly [
  method: 'Query',
  collection: string,
  operation: (typeof READS)[number] | 'related',
  args: readonly unknown[],
]

/** A read with relations, in the positions of `ReadArguments`. */
type RelatedArguments = readonly [operation: 'related', read: RelatedRead, options: undefined, mayPack: false]
export type StatementArguments = ReadArguments | RelatedArguments

/** Checks the form of a transaction's read, and converts it for the planner. Packing pays only for a result that `isSent`. */
export function readArgumentsOf({ 2: operation, 3: args }: ReadStatement, isSent = true): StatementArguments {
  if (operation === 'related') return [operation, args?.[0] as RelatedRead, undefined, false]
  if (!READS.includes(operation) || !Array.isArray(args))
    throw invalidArgument(`a transaction reads with ${READS.join(', ')}`)
  const read: ReadArguments =
    operation === 'get'
      ? [operation, args[0], args[1], false]
      : [operation, args[0], undefined, isSent && (args[1] as MayPack)]
  checkReadOptions(read)
  return read
}

/** Returns the functions that plan a read and shape its result. */
export function plannerOf(
  read: readonly [...StatementArguments, ...unknown[]],
  drawSeed: DrawSeed,
): ResultShape & { readonly planner: Planner } {
  if (read[0] !== 'related') return rowReadOf(read, drawSeed)
  let plan: RelatedPlan
  return {
    planner: (call, table, others = []) =>
      (plan = planRelated(call, [table, ...others], read[1], () => drawSeed(call))),
    output: (_, summary) => plan.resultOf(summary),
  }
}
