/**
 * Release 0.12.0 reads only the text of a filter. Until the cluster has version 13, a gateway therefore writes the tree of a filter
 * as text before it sends a read to a peer. The parser accepts the same text from such a gateway (`RELEASE_12_TEMPLATE`).
 */
import assert from 'node:assert/strict'
import { RELEASE_12_TEMPLATE } from '../../../state/tables/filter/syntax/function-names.ts'
import type { Syntax } from '../../../state/tables/filter/syntax/syntax.ts'
import { showPath } from '../../views/query-shape.ts'
import type { RowChoice } from '../../views/view-messages.ts'

export function choiceAsText(choice: RowChoice): RowChoice {
  const { expression, partitions } = choice
  if (typeof expression === 'string') return choice
  const values = new Map(choice.values).set(RELEASE_12_TEMPLATE, true)
  const write = (node: Syntax): string => {
    switch (node.kind) {
      case 'constant':
      case 'list': {
        // The application's own templates cannot start with `$`.
        const name = `$${values.size}`
        values.set(name, node.kind === 'list' ? node.values : node.value)
        return `{${name}}`
      }
      case 'name':
        return showPath(node.name, node.path)
      case 'call':
        return `${node.name.startsWith('contains') ? 'array_' : '$'}${node.name}(${node.operands.map(write).join(', ')})`
      case 'comparison':
        return `${write(node.left)} ${node.operator} ${write(node.right)}`
      case 'logical': {
        const joined = node.operands.map(write).join(` ${node.operator} `)
        return node.operator === 'or' ? `(${joined})` : joined
      }
      case 'not':
        return `not (${write(node.operand)})`
      case 'in':
        return `${write(node.operand)} in ${write(node.list)}`
      case 'like':
        return `${write(node.operand)} like ${write(node.pattern)}`
      case 'isNull':
        return `${write(node.operand)} is null`
      default:
        return assert.fail(`build-syntax.ts builds no ${node.kind} node`)
    }
  }
  const { text, tree } = expression
  return { expression: text === '' ? write(tree) : `(${text}) and ${write(tree)}`, values, partitions }
}
