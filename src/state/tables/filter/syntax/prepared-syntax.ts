/**
 * Parses a filter with templates once, and binds the values of each call into its tree. A tree does not depend on a schema, so
 * all tables share the cache. The result, or the error, always equals that of `parseSyntax`.
 */
import { RELEASE_12_TEMPLATE } from './function-names.ts'
import {
  parseSyntax,
  type TemplateValue,
  TIME_ZONE_TEMPLATE,
  templateNode,
  templateSize,
} from './parse-syntax.ts'
import type { Constant, List, Syntax } from './syntax.ts'

const FILTERS_MAX = 256
const TEXT_CHARS_MAX = 1_024
/** Larger values are parsed with their filter, because the parser enforces the limits on their total size. */
const VALUES_SIZE_MAX = 4_096

type Prepared = {
  readonly syntax: Syntax
  /** The name of the template behind each node, in the order of the text. */
  readonly uses: ReadonlyMap<Syntax, string>
}

const filters = new Map<string, Prepared>()

export function preparedSyntax(text: string, templates: ReadonlyMap<string, TemplateValue>): Syntax | null {
  const changesSyntax = templates.has(TIME_ZONE_TEMPLATE) || templates.has(RELEASE_12_TEMPLATE)
  if (templates.size === 0 || text.length > TEXT_CHARS_MAX || changesSyntax)
    return parseSyntax(text, templates)
  const known = filters.get(text)
  const bound = known === undefined ? null : bind(known, templates)
  if (bound !== null) return bound
  const uses = new Map<Syntax, string>()
  const syntax = parseSyntax(text, templates, uses)
  if (syntax !== null && isReusable({ syntax, uses }) && bind({ syntax, uses }, templates) !== null) {
    if (filters.size === FILTERS_MAX) filters.clear()
    filters.set(text, { syntax, uses })
  }
  return syntax
}

/** False if the parser folded a template into another constant, as in `{low} + 1` or `[{a}, {b}]`. */
function isReusable({ syntax, uses }: Prepared): boolean {
  const folded = new Set(uses.keys())
  mapLeaves(syntax, (leaf) => {
    folded.delete(leaf)
    return leaf
  })
  return folded.size === 0
}

/** Null if a value is missing, large, or of another type than before. The type can change how the text parses. */
function bind({ syntax, uses }: Prepared, templates: ReadonlyMap<string, TemplateValue>): Syntax | null {
  const nodes = new Map<Syntax, Syntax>()
  let size = 0
  for (const [node, name] of uses) {
    const value = templates.get(name)
    const isSameType = node.kind === 'constant' ? typeof value === typeof node.value : Array.isArray(value)
    if (value === undefined || !isSameType) return null
    size += templateSize(value)
    if (size > VALUES_SIZE_MAX) return null
    nodes.set(node, templateNode(name, value, node.at))
  }
  return mapLeaves(syntax, (leaf) => leaf, nodes)
}

/** `mapped` has the nodes whose replacement is already known. */
function mapLeaves(
  root: Syntax,
  replace: (leaf: Syntax) => Syntax,
  mapped = new Map<Syntax, Syntax>(),
): Syntax {
  // The middle operand of `a < b < c` has two parents. Visiting it twice at each level of nesting would take exponential time.
  const visit = (node: Syntax): Syntax => {
    const result = mapped.get(node) ?? withChildren(node, visit) ?? replace(node)
    mapped.set(node, result)
    return result
  }
  return visit(root)
}

/** Null for a node that has no child in which a template can occur. */
function withChildren(node: Syntax, visit: (child: Syntax) => Syntax): Syntax | null {
  switch (node.kind) {
    case 'call':
    case 'logical':
      return { ...node, operands: node.operands.map(visit) }
    case 'arithmetic':
    case 'comparison':
      return { ...node, left: visit(node.left), right: visit(node.right) }
    case 'shifted':
    case 'not':
      return { ...node, operand: visit(node.operand) }
    case 'in':
      return { ...node, operand: visit(node.operand), list: visit(node.list) as List }
    case 'like':
      return { ...node, operand: visit(node.operand), pattern: visit(node.pattern) as Constant }
    default:
      return null
  }
}
