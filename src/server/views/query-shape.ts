/** The shape of a query: its filter and order without their values, and the index that would serve it. */

import { scalarIndexesOf } from '../../state/tables/catalog/scalar-indexes.ts'
import type { Table } from '../../state/tables/catalog/tables.ts'
import { dynamicFieldOf, fieldNamed } from '../../state/tables/columns/schema.ts'
import { idFieldOf } from '../../state/tables/columns/sharding.ts'
import { type Expression, syntaxOf, textOf } from '../../state/tables/filter/expression.ts'
import { FilterError } from '../../state/tables/filter/filter-error.ts'
import type { OrderKey } from '../../state/tables/filter/row-order.ts'
import type { TemplateValue } from '../../state/tables/filter/syntax/parse-syntax.ts'
import type { Name, Syntax } from '../../state/tables/filter/syntax/syntax.ts'
import { isIndexable } from '../../state/tables/scalar-index/key-column.ts'

/** `equalities` and `ranges` are the conditions that every match passes, and that an index can serve. */
export type FilterShape = { readonly text: string; readonly equalities: Name[]; readonly ranges: Name[] }
export type ShapedFilter = {
  readonly expression: Expression
  readonly values: Iterable<readonly [string, TemplateValue]>
}
/** What the activity report shows of a statement. */
export type StatementShape = {
  readonly kind: string
  readonly filter?: ShapedFilter | undefined
  readonly orderBy?: readonly OrderKey[] | undefined
}
type Column = Pick<OrderKey, 'field' | 'path'>

export const NO_FILTER: FilterShape = shapeNamed('')
const LONG_FILTER = shapeNamed('(long filter)')
const INVALID_FILTER = shapeNamed('(invalid filter)')
const EXPRESSION_CHARS_MAX = 2_048
const SHAPE_CHARS_MAX = 300
const CACHED_MAX = 256
const INDEX_COLUMNS_MAX = 3
/** A valid decimal number that is the whole right side of a comparison with a name. */
const COMPARED_NUMBER =
  /(?<=[a-z_] ?(?:[<>]=?|[=!]=) ?)(?:0|[1-9]\d{0,17})(?:\.\d+)?(?=$|\)| (?:and|or|&&|\|\|) )/gi

const cached = new Map<string, FilterShape>()

export function shapeNamed(text: string): FilterShape {
  return { text, equalities: [], ranges: [] }
}

/** Statements of one table with the same key have the same shape. A view sends the key, which costs less than the statement. */
export function shapeKeyOf({ kind, filter, orderBy }: StatementShape): string {
  return filter === undefined
    ? kind
    : `${kind} ${orderBy ? JSON.stringify(orderBy) : ''} ${expressionKeyOf(filter.expression)}`
}

/** Returns one key for expressions that differ only in compared numbers. A JSON path is part of the shape, and can contain any text. */
function expressionKeyOf(expression: Expression): string {
  if (typeof expression !== 'string') return `${expressionKeyOf(expression.text)}\0${show(expression.tree)}`
  if (expression === '' || expression.length > EXPRESSION_CHARS_MAX || expression.includes('['))
    return expression
  return expression.replace(COMPARED_NUMBER, '0')
}

/** Parses an expression once for all its template values and compared numbers. */
export function shapeOf({ expression, values }: ShapedFilter): FilterShape {
  if (textOf(expression).length > EXPRESSION_CHARS_MAX) return LONG_FILTER
  const key = expressionKeyOf(expression)
  const known = cached.get(key)
  if (known !== undefined) return known
  try {
    const syntax = syntaxOf(expression, new Map(values))
    const shape = syntax === null ? NO_FILTER : shapeNamed(`where ${show(syntax)}`.slice(0, SHAPE_CHARS_MAX))
    if (syntax !== null) collectConditions(syntax, shape)
    if (cached.size === CACHED_MAX) cached.clear()
    cached.set(key, shape)
    return shape
  } catch (error) {
    // The read itself reports the error.
    if (error instanceof FilterError) return INVALID_FILTER
    throw error
  }
}

/** The middle operand of `a < b < c` has two parents, so without `budget` nested chains would take exponential time. */
function show(node: Syntax, budget = { nodes: SHAPE_CHARS_MAX }): string {
  if (budget.nodes-- <= 0) return '…'
  const part = (child: Syntax): string =>
    child.kind === 'logical' || child.kind === 'arithmetic' ? `(${show(child, budget)})` : show(child, budget)
  switch (node.kind) {
    case 'constant':
    case 'list':
      return '?'
    case 'name':
      return showPath(node.name, node.path)
    case 'call':
      return `${node.name}(${node.operands.map((one) => show(one, budget)).join(', ')})`
    case 'arithmetic':
    case 'comparison':
      return `${part(node.left)} ${node.operator} ${part(node.right)}`
    case 'logical':
      return [...new Set(node.operands.map(part))].join(` ${node.operator} `)
    case 'not':
    case 'exists':
      return `${node.kind}(${show(node.operand, budget)})`
    case 'isNull':
      return `${part(node.operand)} is null`
    default:
      return `${part(node.operand)} ${node.kind === 'shifted' ? '+' : node.kind} ?`
  }
}

function collectConditions(node: Syntax, shape: FilterShape): void {
  if (node.kind === 'logical' && node.operator === 'and')
    for (const operand of node.operands) collectConditions(operand, shape)
  if (node.kind === 'in' && node.operand.kind === 'name') shape.equalities.push(node.operand)
  if (node.kind !== 'comparison' || node.operator === '!=') return
  const [name, value] = node.left.kind === 'name' ? [node.left, node.right] : [node.right, node.left]
  if (name.kind === 'name' && value.kind === 'constant')
    shape[node.operator === '==' ? 'equalities' : 'ranges'].push(name)
}

export function showPath(name: string, path: Column['path']): string {
  return path.reduce<string>((text, step) => `${text}[${JSON.stringify(step)}]`, name)
}

function showColumn({ schema }: Table, { field, path }: Column): string {
  const found = schema.fields.find(({ id }) => id === field)
  return showPath((found?.isPrimaryKey ? idFieldOf(schema) : found)?.name ?? '(dropped field)', path)
}

export function showShape(table: Table, { text }: FilterShape, order: readonly OrderKey[]): string {
  const keys = order.map(
    (key) =>
      (key.isFolded ? `lower(${showColumn(table, key)})` : showColumn(table, key)) +
      (key.isDescending ? ' desc' : ''),
  )
  return keys.length === 0
    ? text
    : `${text} order by ${keys.join(', ').slice(0, SHAPE_CHARS_MAX)}`.trimStart()
}

/** The fields of an index for the shape: the equalities, and then the order or one range. Empty if the table has that index. */
export function missingIndex(table: Table, filter: FilterShape, order: readonly OrderKey[]): string[] {
  const { schema } = table
  const indexable = ({ name, path }: Name): string[] => {
    const declared = fieldNamed(schema, name)
    const [field, steps] = declared === null ? [dynamicFieldOf(schema), [name, ...path]] : [declared, path]
    return field !== null && isIndexable(field, steps)
      ? [showColumn(table, { field: field.id, path: steps })]
      : []
  }
  const id = idFieldOf(schema).name
  const equalities = filter.equalities.flatMap(indexable)
  if (equalities.includes(id)) return []
  const rest =
    order.length > 0 ? order.map((key) => showColumn(table, key)) : filter.ranges.flatMap(indexable)
  const wanted = [...new Set([...equalities, ...rest.slice(0, 1)])]
    .filter((name) => name !== id)
    .slice(0, INDEX_COLUMNS_MAX)
  const exists = scalarIndexesOf(table).some((index) => {
    const leading = [index, ...(index.rest ?? [])]
      .slice(0, wanted.length)
      .map((one) => showColumn(table, one))
    return wanted.every((name) => leading.includes(name))
  })
  return exists ? [] : wanted
}
