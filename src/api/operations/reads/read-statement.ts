/** A read in a transaction. */
import { invalidArgument } from '../../arguments.ts'
import type { MayPack } from '../../packed-rows.ts'
import { checkReadOptions, type ReadArguments } from './row-reads.ts'

const READS = ['get', 'query', 'page', 'count', 'aggregate'] as const

export type ReadStatement = readonly [
  method: 'Query',
  collection: string,
  operation: (typeof READS)[number] | 'related',
  args: readonly unknown[],
]

/** Checks the form of a transaction's read, and converts it for the planner. Packing pays only for a result that `isSent`. */
export function readArgumentsOf({ 2: operation, 3: args }: ReadStatement, isSent = true): ReadArguments {
  if (operation === 'related' || !READS.includes(operation) || !Array.isArray(args))
    throw invalidArgument(`a transaction reads with ${READS.join(', ')}`)
  const read: ReadArguments =
    operation === 'get'
      ? [operation, args[0], args[1], false]
      : [operation, args[0], undefined, isSent && (args[1] as MayPack)]
  checkReadOptions(read)
  return read
}
