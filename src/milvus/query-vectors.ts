/**
 * The vectors that a search looks for → a column, checked against the field that is searched.
 *
 * Failure model: vectors of another type or dimension are a `MilvusError` that says which the field has.
 */
import type { Column } from '../vector/column.ts'
import { DataType, type Field, vectorBytes } from '../vector/schema.ts'
import { typeName } from './data-types.ts'
import { MilvusError } from './status.ts'
import { joinBytes } from './texts.ts'
import { findNotFinite, sortSparse, wrongDimension } from './vector-decoder.ts'

const QUERIES_MAX = 16_384

export type PlaceholderGroup = {
  readonly placeholders: readonly { readonly type: number; readonly values: readonly Uint8Array[] }[]
}

/** One row a query. */
export function decodeQueryVectors(field: Field, { placeholders }: PlaceholderGroup): Column {
  const [placeholder] = placeholders
  const vectors = placeholder?.values ?? []
  if (placeholder === undefined || vectors.length === 0)
    throw new MilvusError('parameterMissing', 'the search has no query vectors')
  if (placeholders.length > 1 || vectors.length > QUERIES_MAX)
    throw new MilvusError('parameterTooLarge', `a search accepts up to ${QUERIES_MAX} query vectors`)
  if (placeholder.type !== field.type)
    throw new MilvusError(
      'parameterInvalid',
      `field '${field.name}' is ${typeName(field.type)}; search it with such vectors, not ${typeName(placeholder.type)}`,
    )
  const fail = (what: string): never => {
    throw new MilvusError('parameterInvalid', `the search for '${field.name}': ${what}`)
  }
  const length = vectors.length
  if (field.type === DataType.sparseFloatVector)
    return {
      kind: 'texts',
      length,
      validity: null,
      ...joinBytes(vectors.map((row) => sortSparse(row, fail))),
    }
  const width = vectorBytes(field)
  const wrong = vectors.find((vector) => vector.length !== width)
  if (wrong !== undefined) throw wrongDimension(field, (wrong.length / width) * field.dimension)
  const { values } = joinBytes(vectors)
  if (findNotFinite(field.type, values) >= 0) fail('a vector has a number that is not finite')
  return { kind: 'vectors', length, validity: null, width, values }
}
