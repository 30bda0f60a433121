/** The nine tables of the order-entry workload and their initial rows. Amounts are in cents, and rates in hundredths of a percent. */
import type { SimRandom } from '../../sim/world/random.ts'

const [integer, string, date] = ['integer', 'string', 'date'] as const

export const SCHEMAS = {
  warehouses: { name: string, address: string, tax: integer, ytd: integer },
  districts: {
    warehouse: integer,
    name: string,
    address: string,
    tax: integer,
    ytd: integer,
    next_order: integer,
  },
  customers: {
    district: integer,
    first_name: string,
    last_name: string,
    address: string,
    credit: string,
    discount: integer,
    balance: integer,
    ytd: integer,
    payments: integer,
    deliveries: integer,
    data: string,
  },
  history: { customer: integer, district: integer, amount: integer, paid: date, data: string },
  orders: {
    district: integer,
    number: integer,
    customer: integer,
    entered: date,
    carrier: 'integer?',
    lines: integer,
  },
  new_orders: { district: integer, number: integer },
  order_lines: {
    order_id: integer,
    item: integer,
    supplier: integer,
    quantity: integer,
    amount: integer,
    delivered: 'date?',
    info: string,
  },
  items: { name: string, price: integer, data: string },
  stock: {
    quantity: integer,
    ytd: integer,
    orders: integer,
    remote_orders: integer,
    info: string,
    data: string,
  },
} as const

export type TableName = keyof typeof SCHEMAS
export const TABLE_NAMES = Object.keys(SCHEMAS) as TableName[]

export const INDEXES: Partial<Record<TableName, string[]>> = {
  customers: ['district', 'last_name'],
  orders: ['customer', 'number'],
  new_orders: ['district', 'number'],
  order_lines: ['order_id'],
}

type Values = { integer: number; string: string; date: Date; 'integer?': number | null; 'date?': Date | null }
export type RowOf<Name extends TableName> = { id: number } & {
  [Field in keyof (typeof SCHEMAS)[Name]]: Values[(typeof SCHEMAS)[Name][Field] & keyof Values]
}
export type Contents = { [Name in TableName]: RowOf<Name>[] }

/** `customers`: per district. */
export type Scale = { readonly warehouses: number; readonly items: number; readonly customers: number }

export const DISTRICTS = 10
const FIRST_PAYMENT = 1_000
const DELIVERED_SHARE = 0.7

export const customerId = (district: number, number: number): number => district * 1e4 + number
export const orderId = (district: number, number: number): number => district * 1e7 + number
export const lineId = (order: number, line: number): number => order * 16 + line
export const stockId = (warehouse: number, item: number): number => warehouse * 1e6 + item
/** Three customers of a district share each name. */
export const lastName = (number: number): string => `family-${Math.floor(number / 3)}`

export function initialRows(scale: Scale, random: SimRandom): Contents {
  const all = Object.fromEntries(TABLE_NAMES.map((name) => [name, []])) as unknown as Contents
  const text = (length: number): string =>
    Array.from({ length }, () => random.below(36).toString(36)).join('')
  const site = () => ({ name: text(8), address: text(56), tax: random.below(2_000) })
  const ytd = FIRST_PAYMENT * scale.customers
  const now = new Date()
  const addCustomer = (warehouse: number, district: number, number: number): void => {
    const [customer, id, lines] = [
      customerId(district, number),
      orderId(district, number),
      5 + random.below(11),
    ]
    const person = { first_name: text(12), last_name: lastName(number), address: text(72), data: text(400) }
    const terms = { credit: random.chance(0.1) ? 'BC' : 'GC', discount: random.below(5_000) }
    const account = { balance: -FIRST_PAYMENT, ytd: FIRST_PAYMENT, payments: 1, deliveries: 0 }
    all.customers.push({ id: customer, district, ...person, ...terms, ...account })
    all.history.push({
      id: -1 - customer,
      customer,
      district,
      amount: FIRST_PAYMENT,
      paid: now,
      data: text(18),
    })
    const isOpen = number >= DELIVERED_SHARE * scale.customers
    all.orders.push({ id, district, number, customer, entered: now, carrier: isOpen ? null : 1, lines })
    if (isOpen) all.new_orders.push({ id, district, number })
    for (let line = 0; line < lines; line++) {
      const goods = { item: random.below(scale.items), supplier: warehouse, quantity: 5, info: text(24) }
      const state = isOpen
        ? { amount: 1 + random.below(999_999), delivered: null }
        : { amount: 0, delivered: now }
      all.order_lines.push({ id: lineId(id, line), order_id: id, ...goods, ...state })
    }
  }
  for (let id = 0; id < scale.items; id++)
    all.items.push({ id, name: text(19), price: 100 + random.below(9_901), data: text(38) })
  for (let warehouse = 0; warehouse < scale.warehouses; warehouse++) {
    all.warehouses.push({ id: warehouse, ...site(), ytd: DISTRICTS * ytd })
    for (let item = 0; item < scale.items; item++) {
      const counts = { quantity: 10 + random.below(91), ytd: 0, orders: 0, remote_orders: 0 }
      all.stock.push({ id: stockId(warehouse, item), ...counts, info: text(24), data: text(38) })
    }
    for (let id = warehouse * DISTRICTS; id < (warehouse + 1) * DISTRICTS; id++) {
      all.districts.push({ id, warehouse, ...site(), ytd, next_order: scale.customers })
      for (let number = 0; number < scale.customers; number++) addCustomer(warehouse, id, number)
    }
  }
  return all
}
