/**
 * Draws random clauses with relations, each for Holdfast and for SQLite. Every table refers to every table through its field `ref`,
 * which may be null or dangling. The rows of `medium` also link every pair of tables, from `ref` to `score`.
 */

import type { SimRandom } from '../../../sim/world/random.ts'
import type { Row } from '../../../src/index.ts'

export const NAMES = ['small', 'medium', 'large'] as const
export const SCHEMA = { tenant: 'string', ref: 'integer?', kind: 'integer?', score: 'integer' } as const
const LINK_TABLE = 'medium'
/** Each of its rows has the vector [id, 0]. */
export const SEARCHED_TABLE = 'medium'

export type Name = (typeof NAMES)[number]
/** In SQL, the table at nesting level N has the alias tN. */
export type Clause = { readonly options: Row; readonly sql: string }

export const tableNameOf = (name: Name, isSharded: boolean): string => (isSharded ? `sharded_${name}` : name)

export function optionsOf(name: Name, isSharded: boolean): object {
  return {
    schema: SCHEMA,
    indexes: [[...(isSharded ? ['tenant'] : []), 'ref', 'score']],
    ...(isSharded && { shardBy: 'tenant' }),
    ...(name === SEARCHED_TABLE && { dimension: 2, metric: 'L2' }),
  }
}

/** The relations that the clauses use, by the name of each table. */
export function relationsOf(isSharded: boolean): Row {
  const key = (field: string): string[] => (isSharded ? ['tenant', field] : [field])
  const through = { table: tableNameOf(LINK_TABLE, isSharded), from: key('ref'), to: key('score') }
  const relations: Row = {}
  for (const name of NAMES) {
    const table = tableNameOf(name, isSharded)
    relations[`${name}Parent`] = { one: table, from: key('ref'), to: key('id') }
    relations[`${name}Children`] = { many: table, from: key('id'), to: key('ref') }
    relations[`${name}Linked`] = { many: table, from: key('id'), to: key('id'), through }
  }
  return Object.fromEntries(NAMES.map((name) => [tableNameOf(name, isSharded), relations]))
}

export class RandomClauses {
  readonly #random: SimRandom
  readonly #isSharded: boolean

  constructor(random: SimRandom, isSharded: boolean) {
    this.#random = random
    this.#isSharded = isSharded
  }

  where(level: number, depth: number): Clause {
    const random = this.#random
    const form =
      depth === 0
        ? 'field'
        : random.pick(['field', 'and', 'or', 'not', 'some', 'none', 'every', 'is', 'isNot'])
    if (form === 'field') {
      const [kind, score] = [random.pick([null, 0, 1]), random.pick([0, 2, 20, 500, 998])]
      return random.pick<Clause>([
        { options: { kind }, sql: `t${level}.kind IS ${kind}` },
        { options: { score: { gte: score } }, sql: `t${level}.score >= ${score}` },
        { options: { score: { lt: score } }, sql: `t${level}.score < ${score}` },
      ])
    }
    if (form === 'and' || form === 'or' || form === 'not') {
      const [left, right] = [this.where(level, depth - 1), this.where(level, depth - 1)]
      return form === 'not'
        ? { options: { not: left.options }, sql: `NOT (${left.sql})` }
        : { options: { [form]: [left.options, right.options] }, sql: `(${left.sql} ${form} ${right.sql})` }
    }
    const { relation, rows } = this.#join(level, !form.startsWith('is'))
    const inner =
      form !== 'every' && random.chance(0.3) ? { options: {}, sql: '1' } : this.where(level + 1, depth - 1)
    const exists = `EXISTS (SELECT 1 ${rows} AND ${form === 'every' ? 'NOT' : ''} (${inner.sql}))`
    return {
      options: { [relation]: { [form]: inner.options } },
      sql: form === 'some' || form === 'is' ? exists : `NOT ${exists}`,
    }
  }

  order(level: number): Clause {
    const direction = this.#random.pick(['asc', 'desc', null])
    const byKey = `t${level}.id, t${level}.tenant`
    if (direction === null) return { options: {}, sql: `ORDER BY ${byKey}` }
    const { options, sql } = this.#sortKey(level, direction)
    return {
      options: { orderBy: { ...options, id: 'asc' } },
      sql: `ORDER BY ${sql} ${direction} NULLS ${direction === 'asc' ? 'LAST' : 'FIRST'}, ${byKey}`,
    }
  }

  #sortKey(level: number, direction: string): Clause {
    const form = this.#random.pick(['kind', 'score', 'ref', 'parent', 'count'])
    if (form !== 'parent' && form !== 'count')
      return { options: { [form]: direction }, sql: `t${level}.${form}` }
    const { relation, rows } = this.#join(level, form === 'count')
    const key =
      form === 'count'
        ? { options: { _count: direction }, sql: 'count(*)' }
        : this.#sortKey(level + 1, direction)
    return { options: { [relation]: key.options }, sql: `(SELECT ${key.sql} ${rows})` }
  }

  output(table: Name, level: number): Clause {
    const random = this.#random
    const fields = random.pick([
      table === SEARCHED_TABLE ? ['score'] : undefined,
      [],
      ['kind'],
      ['ref', 'score'],
    ])
    const columns = new Set([
      'id',
      ...(this.#isSharded ? ['tenant'] : []),
      ...(fields ?? Object.keys(SCHEMA)),
    ])
    const members = Array.from(columns, (name) => `'${name}', t${level}.${name}`)
    const attached: Row = {}
    const forms = random.chance(0.5) ? ['one', 'many', 'count'] : ['one', 'both']
    for (const form of level < 2 ? forms.filter(() => random.chance(0.5)) : []) {
      const { name, relation, rows } = this.#join(level, form !== 'one')
      const [output, where, order] = [
        this.output(name, level + 1),
        this.where(level + 1, random.below(2)),
        this.order(level + 1),
      ]
      if (form === 'one') {
        attached[relation] = output.options
        members.push(`'${relation}', json((SELECT ${output.sql} ${rows}))`)
      }
      if (form === 'count' || form === 'both') {
        attached['_count'] = { [relation]: { where: where.options } }
        members.push(`'_count', json_object('${relation}', (SELECT count(*) ${rows} AND ${where.sql}))`)
      }
      if (form === 'many' || form === 'both') {
        const limit = random.pick([1, 3, -1])
        attached[relation] = { ...output.options, ...order.options, where: where.options, limit }
        const children = `SELECT * ${rows} AND ${where.sql} ${order.sql} LIMIT ${limit}`
        members.push(
          `'${relation}', json((SELECT json_group_array(${output.sql} ${order.sql}) FROM (${children}) t${level + 1}))`,
        )
      }
    }
    return { options: { fields, with: attached }, sql: `json_object(${members.join()})` }
  }

  #join(level: number, isMany: boolean): { name: Name; relation: string; rows: string } {
    const [name, outer, inner] = [this.#random.pick(NAMES), `t${level}`, `t${level + 1}`]
    const inTenant = `${inner}.tenant = ${outer}.tenant`
    if (isMany && this.#random.chance(0.3)) {
      const linked = `SELECT target.*, link.ref AS source FROM ${LINK_TABLE} link
        JOIN ${name} target ON target.id = link.score AND target.tenant = link.tenant`
      const rows = `FROM (${linked}) ${inner} WHERE ${inner}.source = ${outer}.id AND ${inTenant}`
      return { name, relation: `${name}Linked`, rows }
    }
    const on = isMany ? `${inner}.ref = ${outer}.id` : `${inner}.id = ${outer}.ref`
    return {
      name,
      relation: `${name}${isMany ? 'Children' : 'Parent'}`,
      rows: `FROM ${name} ${inner} WHERE ${on} AND ${inTenant}`,
    }
  }
}
