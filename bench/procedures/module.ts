/** The module that the node loads. Its procedures call the same functions as the transactions do. */

import { procedure } from '../../src/connect.ts'
import { SCHEMAS, type TableName } from '../order-entry/tables.ts'
import { type Kind, TRANSACTIONS } from '../order-entry/workload.ts'
import { ACCOUNTS, type Transfer, transferIn } from './transfer.ts'

function declare(kind: Kind, ...names: readonly TableName[]): unknown {
  const tables = Object.fromEntries(names.map((name) => [name, { schema: SCHEMAS[name] }]))
  return procedure({ tables }, (tx, input: never) =>
    TRANSACTIONS[kind]((name) => tx.table(name) as never, input),
  )
}

export const newOrder = declare(
  'newOrder',
  'districts',
  'warehouses',
  'customers',
  'orders',
  'new_orders',
  'items',
  'stock',
  'order_lines',
)
export const payment = declare('payment', 'districts', 'warehouses', 'customers', 'history')
export const orderStatus = declare('orderStatus', 'customers', 'orders', 'order_lines')
export const delivery = declare('delivery', 'new_orders', 'orders', 'order_lines', 'customers')
export const stockLevel = declare('stockLevel', 'districts', 'order_lines', 'stock')
export const transfer = procedure({ tables: { accounts: ACCOUNTS } }, (tx, input: Transfer) =>
  transferIn(tx.table('accounts') as never, input),
)
