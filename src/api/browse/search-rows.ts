/** Searches a table by text, by vector, or for the rows that are most similar to a stored one. */

import { describedTable } from '../../server/tables/call/call.ts'
import {
  DataType,
  type Field,
  isDenseVector,
  isVector,
  type Schema,
} from '../../state/tables/columns/schema.ts'
import { vectorToBytes } from '../../state/tables/values/vector-values.ts'
import { checkOptions, invalidArgument, isPlainObject } from '../arguments.ts'
import { toHits } from '../flat-hits.ts'
import { byIds } from '../operations/reads/read-options.ts'
import { searchOperations } from '../operations/reads/search-operations.ts'
import { rowOperations } from '../operations/row-operations.ts'
import type { ServiceClient } from '../operations/service-client.ts'
import { unpackRows } from '../packed-rows.ts'
import { type Excerpt, findExcerpts } from './excerpts.ts'
import { checkLimit, checkStrings } from './read-command.ts'
import { parseId, type RowSelection, type RowTable, selectFields, toTable } from './read-rows.ts'
import { shortestFloat } from './readable-values.ts'
import { keyNamesOf, referenceOf } from './row-references.ts'

/** Has exactly one of `text`, `vector` and `like`, which is a primary key as text. */
export type SearchQuery = RowSelection & {
  readonly text?: string | undefined
  readonly vector?: unknown
  readonly like?: string | undefined
  /** A vector field, or the text field of a BM25 function. Default: the first that fits the query. */
  readonly field?: string | undefined
  /** Whether a text search also returns `highlights`. */
  readonly highlight?: boolean
}

/** The rows are ordered best first. `field` is the vector field that was searched. */
export type SearchResult = RowTable & {
  readonly field: string
  readonly scores: readonly number[]
  readonly highlights?: { readonly column: string; readonly excerpts: readonly Excerpt[] }
}

const BYTE_VECTORS: readonly DataType[] = [
  DataType.binaryVector,
  DataType.float16Vector,
  DataType.bfloat16Vector,
]

export async function searchRows(
  call: ServiceClient,
  name: string,
  query: SearchQuery,
): Promise<SearchResult> {
  checkOptions('browse.search', query, [
    'filter',
    'fields',
    'limit',
    'text',
    'vector',
    'like',
    'field',
    'highlight',
  ])
  const { text, vector, like, filter = '', limit } = query
  checkStrings({ text, like, filter, field: query.field })
  checkLimit(limit)
  if ([text, vector, like].filter((given) => given !== undefined).length !== 1)
    throw invalidArgument('a search needs exactly one of a text, a vector and the key of a row')
  const { schema, clock } = await call.run('DescribeCollection', name, async (inner, target) => ({
    schema: (await describedTable(inner, target)).schema,
    clock: inner.clock,
  }))
  const field = chooseField(schema, query)
  const input =
    like === undefined ? (text ?? toVector(field, vector)) : await readInput(call, name, schema, field, like)
  const own = like === undefined ? null : parseId(schema, like)
  const found = await searchOperations(call).search(name, input, {
    filter,
    fields: selectFields(schema, query),
    vectorField: field.name,
    limit: own === null ? limit : limit + 1,
  })
  const hits = toHits(found)
    .filter(({ row }) => parseId(schema, referenceOf(keyNamesOf(schema), row)) !== own)
    .slice(0, limit)
  const rows = hits.map(({ row }) => row)
  const result = {
    ...toTable(schema, rows),
    field: field.name,
    scores: hits.map(({ score }) => shortestFloat(score)),
  }
  if (text === undefined || query.highlight !== true) return result
  const source = sourceOf(schema, field)
  const texts = rows.map((row) => (row[source.name] ?? '') as string)
  return {
    ...result,
    highlights: { column: source.name, excerpts: await findExcerpts(clock, source, text, texts) },
  }
}

function chooseField(schema: Schema, { text, vector, field: wanted }: SearchQuery): Field {
  const vectors = schema.fields.filter(({ type }) => isVector(type))
  if (vectors.length === 0)
    throw invalidArgument('the table has no vector or full-text field; filter it instead')
  const texts = vectors.filter(({ bm25 }) => bm25 !== undefined)
  const stored = vectors.filter(({ bm25 }) => bm25 === undefined)
  const fitting = text !== undefined ? texts : vector === undefined ? [...stored, ...texts] : stored
  const [first] = fitting
  if (first === undefined)
    throw invalidArgument(
      text === undefined
        ? 'the table stores no vectors; search it by text'
        : 'the table has no full-text (BM25) field; search it by vector, or filter with like "%word%"',
    )
  if (wanted === undefined) {
    const hasForm = ({ type }: Field): boolean => isDenseVector(type) !== isPlainObject(vector)
    return vector === undefined ? first : (fitting.find(hasForm) ?? first)
  }
  const field = fitting.find((each) => each.name === wanted || sourceOf(schema, each).name === wanted)
  if (field !== undefined) return field
  throw invalidArgument(`the field must be one of ${fitting.map(({ name }) => name).join(', ')}`)
}

/**
 * Returns the field that holds a row's query value for `field`: the input text field for a BM25 field, and otherwise `field`
 * itself.
 */
function sourceOf({ fields }: Schema, field: Field): Field {
  return fields.find(({ id }) => id === field.bm25?.input) ?? field
}

function toVector(field: Field, vector: unknown): unknown {
  if (!BYTE_VECTORS.includes(field.type)) return vector
  try {
    return vectorToBytes(field, vector)
  } catch (error) {
    throw invalidArgument(`the search vector is not valid: ${(error as Error).message}`)
  }
}

async function readInput(
  call: ServiceClient,
  name: string,
  schema: Schema,
  field: Field,
  id: string,
): Promise<unknown> {
  const source = sourceOf(schema, field).name
  const options = { ...byIds(schema, [parseId(schema, id)]), fields: [source] }
  const [row] = unpackRows(await rowOperations(call).query(name, options))
  if (row === undefined) throw invalidArgument(`no row has the primary key ${id}`)
  if (row[source] === null) throw invalidArgument(`the field '${source}' of row ${id} is null`)
  return row[source]
}
