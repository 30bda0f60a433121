/** The tables of procedure-model.test.ts. Each scope has the tables of one procedure, and of the transactions that it is compared with. */
import type { Row } from '../../../../src/connect.ts'
import { STRINGS, TABLES, type Table, table } from '../../../compatibility/upgrade/statement-tables.ts'
import { withOperators } from '../../../support/written-conditions.ts'
import type { Constraint, Link } from '../../tables/integrity-oracle.ts'
import { SCHEMA } from '../../tables/integrity-statements.ts'
import { NAMES, optionsOf, relationsOf, tableNameOf } from '../../tables/relation-clauses.ts'

export type Family = 'typed' | 'untyped' | 'references' | 'relations'
export type Scope = {
  readonly family: Family
  readonly isSharded: boolean
  /** The options of each table's handle. */
  readonly tables: Readonly<Record<string, object>>
  readonly relations?: Row
}

/** The generated fields take their values from here. Each run of a function resets it, so that a repeated run generates the same ones. */
export const generator = { next: 0 }

const padded = {
  '~standard': {
    version: 1,
    vendor: 'test',
    validate: (value: unknown) =>
      typeof value === 'string' && value.length < 100
        ? { value: value.padEnd(4, '.') }
        : { issues: [{ message: 'expected a short string' }] },
  },
}

/** Its rules run in the handle of a transaction, and in the node for a procedure. */
export const RULED: Table = table('ruled', {
  schema: { s: 'string', tags: 'string[]?', stamp: 'integer', edited: 'integer?' },
  defaults: { s: 'none', stamp: () => generator.next++ },
  onUpdate: { edited: () => generator.next++ },
  validate: { s: padded, tags: STRINGS },
})

export const VALUE_TABLES: readonly Table[] = [...TABLES, RULED]

export const CONSTRAINT: Constraint = { fields: ['email'], ignoreCase: true, where: { gone: null } }

/** Has every action, a chain of cascades, a cascade within one table, and a reference to a unique field. */
export function linksOf(isSharded: boolean): Link[] {
  const nameOf = (name: string): string => (isSharded ? `sharded_${name}` : name)
  const [top, middle, bottom] = ['top', 'middle', 'bottom'].map(nameOf) as [string, string, string]
  return [
    { child: top, from: 'left', parent: top, to: 'id', onDelete: 'cascade' },
    { child: middle, from: 'left', parent: top, to: 'id', onDelete: 'cascade' },
    { child: middle, from: 'right', parent: top, to: 'code', onDelete: 'setNull' },
    { child: bottom, from: 'left', parent: middle, to: 'id', onDelete: 'cascade' },
    { child: bottom, from: 'right', parent: top, to: 'id', onDelete: 'restrict' },
  ]
}

function referringTables(isSharded: boolean): Scope['tables'] {
  const key = (...fields: readonly string[]): string[] => (isSharded ? ['tenant', ...fields] : [...fields])
  const optionsWith = (links: readonly Link[]): object => ({
    schema: SCHEMA,
    defaults: { state: 'new' },
    ...(isSharded && { shardBy: 'tenant' }),
    unique: [key('code'), withOperators({ ...CONSTRAINT, fields: key(...CONSTRAINT.fields) })],
    references: links.map(({ from, parent, to, onDelete }) => ({
      from: key(from),
      table: parent,
      onDelete,
      ...(to !== 'id' && { to: key(to) }),
    })),
  })
  const byChild = Map.groupBy(linksOf(isSharded), ({ child }) => child)
  return Object.fromEntries(Array.from(byChild, ([name, links]) => [name, optionsWith(links)]))
}

function scopesOf(isSharded: boolean): Scope[] {
  const own = VALUE_TABLES.filter(({ options }) => (options.shardBy !== undefined) === isSharded)
  const related = NAMES.map((name) => [tableNameOf(name, isSharded), optionsOf(name, isSharded)])
  // A handle without a schema follows the rules of the typed handles of its `Database`, which a procedure does not have.
  const untyped = own.map((one) => [one.name, one === RULED ? one.options : {}])
  return [
    {
      family: 'typed',
      isSharded,
      tables: Object.fromEntries(own.map(({ name, options }) => [name, options])),
    },
    { family: 'untyped', isSharded, tables: Object.fromEntries(untyped) },
    { family: 'references', isSharded, tables: referringTables(isSharded) },
    {
      family: 'relations',
      isSharded,
      tables: Object.fromEntries(related),
      relations: relationsOf(isSharded),
    },
  ]
}

export const SCOPES: readonly Scope[] = [false, true].flatMap(scopesOf)

export const procedureNameOf = ({ family, isSharded }: Scope): string =>
  `${family}${isSharded ? 'Sharded' : ''}`
