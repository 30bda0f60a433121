/** The digests of previews up to cluster version 7, where a node of an earlier release may run the preview or the commit. */

import { sha256Hex } from '../../base/checksum.ts'
import type { StatementOutcome } from '../../collections/executor/digest.ts'
import { Rejection } from '../../collections/executor/rejection.ts'
import type { ShapedStatement } from '../../server/collections/statements/row-plan.ts'
import { isPlainObject } from '../arguments.ts'
import { type ResultRows, unpackRows } from '../packed-rows.ts'
import { withEncoding } from '../wire/value-codec.ts'

/** It covers the result as the client receives it. */
export function version7Digest(
  { request, collection, plan }: ShapedStatement,
  outcome: StatementOutcome,
): string {
  const { id, schema } = collection
  const output =
    outcome instanceof Rejection ? outcome.message : request.output?.(collection, plan.summarize(outcome))
  // After a rename, lookups by key are packed too, and the rows of a draft are not encoded byte for byte as the view's are.
  const isUnpacked = isPlainObject(output) && schema.fields.some(({ formerNames }) => formerNames)
  return withEncoding([id, isUnpacked ? unpackRows(output as ResultRows) : output], (bytes, length) =>
    sha256Hex(bytes.subarray(0, length)),
  )
}
