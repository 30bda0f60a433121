/**
 * TPC-C's consistency conditions 1 to 10 and 12, by their numbers. Condition 11 holds only before the first delivery, so it is
 * adjusted for the deliveries. The last checks compare the tables with the acknowledged commits.
 */
import assert from 'node:assert/strict'
import type { Contents } from './tables.ts'
import type { Kind } from './workload.ts'

function by<Row>(rows: readonly Row[], field: keyof Row): (value: number) => Row[] {
  const groups = Map.groupBy(rows, (row): unknown => row[field])
  return (value) => groups.get(value) ?? []
}

function sum<Field extends string>(rows: readonly Record<Field, number>[], field: Field): number {
  return rows.reduce((total, row) => total + row[field], 0)
}

export function checkConsistency(
  store: string,
  initial: Contents,
  all: Contents,
  committed: readonly Kind[],
): void {
  const check = (condition: number | string, left: unknown, right: unknown): void =>
    assert.equal(
      left,
      right,
      `${store} violates condition ${condition}: ${String(left)} is not ${String(right)}`,
    )
  const [districtsOf, ordersIn, openIn] = [
    by(all.districts, 'warehouse'),
    by(all.orders, 'district'),
    by(all.new_orders, 'district'),
  ]
  const [paidIn, paidBy, ordersOf] = [
    by(all.history, 'district'),
    by(all.history, 'customer'),
    by(all.orders, 'customer'),
  ]
  const [linesOf, openWithId] = [by(all.order_lines, 'order_id'), by(all.new_orders, 'id')]
  for (const { id, ytd } of all.warehouses) {
    check(1, ytd, sum(districtsOf(id), 'ytd'))
    check(
      8,
      ytd,
      sum(
        districtsOf(id).flatMap((district) => paidIn(district.id)),
        'amount',
      ),
    )
  }
  for (const { id, ytd, next_order: next } of all.districts) {
    const open = openIn(id).map(({ number }) => number)
    check(2, next - 1, Math.max(...ordersIn(id).map(({ number }) => number)))
    if (open.length > 0) check(2, next - 1, Math.max(...open))
    if (open.length > 0) check(3, open.length, next - Math.min(...open))
    check(4, sum(ordersIn(id), 'lines'), ordersIn(id).flatMap((order) => linesOf(order.id)).length)
    check(9, ytd, sum(paidIn(id), 'amount'))
  }
  for (const { id, carrier, lines } of all.orders) {
    check(5, carrier === null, openWithId(id).length === 1)
    check(6, lines, linesOf(id).length)
    for (const { delivered } of linesOf(id)) check(7, delivered === null, carrier === null)
  }
  for (const { id, balance, ytd } of all.customers) {
    const received = ordersOf(id)
      .flatMap((order) => linesOf(order.id))
      .filter(({ delivered }) => delivered !== null)
    check(10, balance, sum(received, 'amount') - sum(paidBy(id), 'amount'))
    check(12, balance + ytd, sum(received, 'amount'))
  }
  const added = (name: keyof Contents): number => all[name].length - initial[name].length
  check(11, added('orders') - added('new_orders'), sum(all.customers, 'deliveries'))
  check(
    '"stock"',
    sum(all.stock, 'ytd'),
    sum(all.order_lines, 'quantity') - sum(initial.order_lines, 'quantity'),
  )
  check('"orders"', added('orders'), committed.filter((kind) => kind === 'newOrder').length)
  check('"payments"', added('history'), committed.filter((kind) => kind === 'payment').length)
}
