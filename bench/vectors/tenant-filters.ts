/** The columns and filters with which tenants.ts searches the rows of one tenant at a time. */
import { type DataSet, RANKS, rankOf, shareOf } from './data-set.ts'

/** The percentages of the rows that one tenant owns. */
export const TENANT_PERCENTS = ['0.1', '1', '10', '50'] as const
export const FORMS = ['equality', 'range'] as const
export const INDEXINGS = ['indexed', 'unindexed'] as const

/** All filters with the same percentage admit the same rows. */
export type TenantFilter = {
  readonly percent: (typeof TENANT_PERCENTS)[number]
  readonly form: (typeof FORMS)[number]
  readonly indexing: (typeof INDEXINGS)[number]
}

export type Column = {
  readonly name: string
  readonly isIndexed: boolean
  readonly of: (row: number) => number
}

/** The field equals `from` if `to` is null. Otherwise it is at least `from` and below `to`. */
export type Condition = { readonly field: string; readonly from: number; readonly to: number | null }

/** The integer columns of a store's table. Each column of the tenants exists with and without an index, so that one graph serves both. */
export function columnsOf({ hasFilter, hasTenants = false }: DataSet): readonly Column[] {
  if (!hasTenants) return [{ name: 'share', isIndexed: hasFilter, of: shareOf }]
  return INDEXINGS.flatMap((indexing) => {
    const isIndexed = indexing === 'indexed'
    const tenants = TENANT_PERCENTS.map((percent) => ({
      name: fieldOf({ percent, form: 'equality', indexing }),
      isIndexed,
      of: (row: number) => tenantOf(row, percent),
    }))
    return [...tenants, { name: fieldOf({ percent: '1', form: 'range', indexing }), isIndexed, of: rankOf }]
  })
}

export function valuesOf(columns: readonly Column[], row: number): Record<string, number> {
  return Object.fromEntries(columns.map(({ name, of }) => [name, of(row)]))
}

/** The tenants take turns, so consecutive searches read different rows. */
export function conditionOf(filter: TenantFilter, search: number): Condition {
  const count = tenantCount(filter.percent)
  const [field, tenant, width] = [fieldOf(filter), search % count, RANKS / count]
  return filter.form === 'equality'
    ? { field, from: tenant, to: null }
    : { field, from: tenant * width, to: (tenant + 1) * width }
}

/** Whether the filter of this search admits the row. */
export function isTenantRow(percent: TenantFilter['percent'], row: number, search: number): boolean {
  return tenantOf(row, percent) === search % tenantCount(percent)
}

export function sqlOf({ field, from, to }: Condition): string {
  return to === null ? `${field} = ${from}` : `${field} >= ${from} AND ${field} < ${to}`
}

function fieldOf({ percent, form, indexing }: TenantFilter): string {
  return form === 'range' ? `${indexing}_rank` : `${indexing}_tenant_of_${tenantCount(percent)}`
}

function tenantCount(percent: TenantFilter['percent']): number {
  return Math.round(100 / Number(percent))
}

function tenantOf(row: number, percent: TenantFilter['percent']): number {
  return Math.floor((rankOf(row) * tenantCount(percent)) / RANKS)
}
