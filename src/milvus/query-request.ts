/**
 * Query → which rows to return.
 *
 * Failure model: as of searches (search-request.ts).
 */
import type { Schema } from '../vector/schema.ts'
import { type ConsistencyLevel, type ConsistencyMessage, decodeConsistency } from './consistency.ts'
import { decodeFilter, type Filter } from './filter.ts'
import type { KeyValue, TemplateValueMessage } from './messages.ts'
import { type OutputFields, resolveOutputFields, withPrimaryKey } from './output-fields.ts'
import { readParameters } from './parameters.ts'
import { RESULTS_MAX } from './search-request.ts'
import { MilvusError } from './status.ts'

export type QueryRequest = {
  readonly partitions: readonly string[]
  readonly filter: Filter
  /** Null: only how many rows there are. */
  readonly output: OutputFields | null
  /** Rows in ascending order of their keys, after `offset` of them; null: all. */
  readonly limit: number | null
  readonly offset: number
  /** Null: that of the collection. */
  readonly consistency: ConsistencyLevel | null
}

export type QueryRequestMessage = ConsistencyMessage & {
  readonly expr: string
  readonly expr_template_values: Readonly<Record<string, TemplateValueMessage>>
  readonly partition_names: readonly string[]
  readonly output_fields: readonly string[]
  readonly query_params: readonly KeyValue[]
  readonly namespace?: string
}

const COUNT = /^count\(\s*\*\s*\)$/i

export function decodeQuery(schema: Schema, message: QueryRequestMessage): QueryRequest {
  const parameters = readParameters(message.query_params)
  for (const name of ['order_by_fields', 'group_by_fields'])
    if (parameters.text(name) !== null)
      throw new MilvusError('unimplemented', `queries with ${name} are not supported`)
  if ((message.namespace ?? '') !== '')
    throw new MilvusError('unimplemented', 'queries with namespaces are not supported')
  const filter = decodeFilter(message.expr, message.expr_template_values)
  const isCount = message.output_fields.some((name) => COUNT.test(name))
  if (isCount && message.output_fields.length > 1)
    throw new MilvusError('parameterInvalid', 'count(*) cannot be returned together with fields')
  // Iterators ask for -1: all.
  const limit = parameters.text('limit') === '-1' ? null : parameters.integer('limit', 1, RESULTS_MAX)
  if (limit === null && filter.expression === '' && !isCount)
    throw new MilvusError('parameterInvalid', 'a query without a filter needs a limit')
  const offset = parameters.integer('offset', 0, RESULTS_MAX) ?? 0
  if (limit !== null && limit + offset > RESULTS_MAX)
    throw new MilvusError(
      'parameterTooLarge',
      `offset plus limit must not exceed ${RESULTS_MAX}; use an iterator, or filter on keys above the last one`,
    )
  return {
    partitions: message.partition_names,
    filter,
    output: isCount ? null : withPrimaryKey(schema, resolveOutputFields(schema, message.output_fields)),
    limit,
    offset,
    consistency: decodeConsistency(message),
  }
}
