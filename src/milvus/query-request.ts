/**
 * Decodes a Query request.
 *
 * Failure model: the same as for searches (search-request.ts).
 */

import { UTC } from '../vector/filter/time-zone.ts'
import type { Schema } from '../vector/schema.ts'
import type { OrderKey } from '../vector/view/row-order.ts'
import { type ConsistencyLevel, type ConsistencyMessage, decodeConsistency } from './consistency.ts'
import { decodeFilter, type Filter, withTimeZone } from './filter.ts'
import type { KeyValue, TemplateValueMessage } from './messages.ts'
import { decodeOrderBy } from './order-by.ts'
import { type OutputFields, resolveOutputFields, withPrimaryKey } from './output-fields.ts'
import { readParameters } from './parameters.ts'
import { refuseParameters } from './request-parameters.ts'
import { RESULTS_MAX } from './search-request.ts'
import { MilvusError } from './status.ts'
import { decodeTimeFormat } from './time-format.ts'

export type QueryRequest = {
  readonly partitions: readonly string[]
  readonly filter: Filter
  /** Null for `count(*)`. */
  readonly output: OutputFields | null
  /** Rows are ordered by these, and then by ascending primary key. */
  readonly orderBy: readonly OrderKey[]
  /** The maximum number of rows after `offset`. Null means no limit. */
  readonly limit: number | null
  readonly offset: number
  /** Null means the collection's default. */
  readonly consistency: ConsistencyLevel | null
}

export type QueryRequestMessage = ConsistencyMessage & {
  readonly expr: string
  readonly expr_template_values: Readonly<Record<string, TemplateValueMessage>>
  readonly partition_names: readonly string[]
  readonly output_fields: readonly string[]
  readonly query_params: readonly KeyValue[]
}

const COUNT = /^count\(\s*\*\s*\)$/i

export function decodeQuery(
  schema: Schema,
  message: QueryRequestMessage,
  timeZone: string = UTC,
): QueryRequest {
  const parameters = readParameters(message.query_params)
  refuseParameters('query', parameters)
  const time = decodeTimeFormat(parameters, timeZone)
  const filter = withTimeZone(decodeFilter(message.expr, message.expr_template_values), time.zone)
  const orderBy = decodeOrderBy(schema, parameters)
  if (orderBy.length > 0 && parameters.isSet('iterator'))
    throw new MilvusError(
      'parameterInvalid',
      'an iterator pages by primary key and cannot use order_by_fields',
    )
  const isCount = message.output_fields.some((name) => COUNT.test(name))
  if (isCount && message.output_fields.length > 1)
    throw new MilvusError('parameterInvalid', 'count(*) cannot be returned together with fields')
  // Iterators send -1 for no limit.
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
    output: isCount
      ? null
      : { ...withPrimaryKey(schema, resolveOutputFields(schema, message.output_fields)), time },
    orderBy,
    limit,
    offset,
    consistency: decodeConsistency(message),
  }
}
