/**
 * Runs one write of a related handle, with the further statements that keep its references valid. All of them belong to one
 * serializable transaction. Its reads therefore conflict with a concurrent write that deletes a parent that it has found,
 * or adds a child that it has missed.
 *
 * The write runs first and the checks last, so they see the state in which the call ends. That lets the rows of one insert
 * refer to each other, and lets a delete pass a `restrict` child that it removes by another path.
 *
 * Failure model: a transaction has no savepoints, so the caller must abort it after an error that follows the first write.
 */

import type { Row } from '../../api/api.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { RowChange } from '../../api/operations/write-operations.ts'
import { partsOf } from '../../api/write-arguments.ts'
import { showValue } from '../../collections/values/bad-value.ts'
import type { RunStatement } from '../tables/declaration.ts'
import { rowChanges } from '../tables/row-changes.ts'
import { batchesOf, type JoinKey, keysOf, splitByBranches, textIn, textOf, whereKeyIn } from './join-keys.ts'
import { LIMIT_MAX } from './parse-options.ts'
import { childReferences, clearedFields, keyFieldsOf, parentReferences } from './references.ts'
import type { Reference, Table } from './relation-graph.ts'

/** The keys in one statement. */
const BATCH_KEYS = 8_192
/** The longest list that `in` takes with `ignoreCase`. */
const CASELESS_ROWS = 1_024
/** The longest string that `ignoreCase` takes, in UTF-16 code units. */
const CASELESS_CHARS = 1_024

/** Values of the fields that a reference joins. */
type Keys = { readonly reference: Reference; readonly keys: readonly JoinKey[] }

export class EnforcedWrite {
  readonly #run: RunStatement
  /** The keys of deleted parents, whose children still need their action. */
  readonly #deleted: Keys[] = []
  /** The keys that must end with a parent or without children. */
  readonly #restricted: Keys[] = []
  /** The keys to which written children refer, each of which must end with a parent. */
  readonly #referring: Keys[] = []

  constructor(run: RunStatement) {
    this.#run = run
  }

  /** Resolves with the result of `change` alone. */
  async run(table: Table, change: RowChange): Promise<unknown> {
    const result = await this.#write(table, change, childReferences(table, change))
    // The list grows as the loop descends. It ends in a cycle too, because a row is deleted only once.
    for (const keys of this.#deleted) await this.#applyAction(keys)
    for (const keys of this.#restricted) await this.#requireNoOrphans(keys)
    for (const keys of this.#referring) await this.#requireParents(keys)
    return result
  }

  /** Runs a write, and records the keys that it may have removed, and those to which it refers through `references`. */
  async #write(table: Table, change: RowChange, references: readonly Reference[]): Promise<unknown> {
    const incoming = parentReferences(table, change)
    const referenced = incoming.flatMap(({ to }) => to)
    const isDelete = change[0] === 'Delete'
    const before = isDelete || incoming.length === 0 ? [] : await this.#rowsBefore(table, change, referenced)
    const fields = isDelete ? referenced : references.flatMap(({ from }) => from)
    const written = await writeReturning(this.#run, table, change, [...new Set(fields)])
    for (const reference of incoming) {
      const keys = keysOf(isDelete ? written.rows : before, reference.to)
      const list = isDelete && reference.onDelete !== 'restrict' ? this.#deleted : this.#restricted
      if (keys.length > 0) list.push({ reference, keys })
    }
    for (const reference of references)
      this.#referring.push({ reference, keys: keysOf(written.rows, reference.from) })
    return written.result
  }

  /** Reads the stored rows that an update or a put may change, and possibly others. */
  async #rowsBefore(table: Table, change: RowChange, fields: readonly string[]): Promise<Row[]> {
    const { method, rows, options } = partsOf(change)
    const { name } = table.handle
    const read = (operation: 'get' | 'query', ...args: unknown[]): Promise<Row[]> =>
      this.#run(['Query', name, operation, args]) as Promise<Row[]>
    if (method === 'Update') {
      const { limit = Number.POSITIVE_INFINITY } = options
      return Array.isArray(rows)
        ? read('get', rows, { fields })
        : read('query', { ...(rows as Row), fields, ...(limit > 0 && limit <= LIMIT_MAX && { limit }) })
    }
    const by = options.by?.length ? options.by : keyFieldsOf(table)
    // A row without an ID matches no stored ID.
    const given = (rows as readonly Row[]).filter((row) => !by.includes('id') || (row['id'] ?? null) !== null)
    // The handle need not know the options of the constraint that `by` names, so it ignores the case of every string.
    const mayFold = (field: string): boolean =>
      Boolean(options.by?.length) &&
      field !== table.declaration.shardBy &&
      isStringField(table, field, given[0])
    const found: Row[][] = []
    for (const batch of batchesOf(given, CASELESS_ROWS)) {
      const where = by.flatMap((field) => {
        const values = batch.map((row) => row[field] ?? null)
        // The node matches a row that omits the field by its stored default, which the handle need not know.
        if (values.includes(null)) return []
        return mayFold(field) ? inAnyCase(field, values) : { [field]: { in: values } }
      })
      found.push(await read('query', { where: { and: where }, fields }))
    }
    return found.flat()
  }

  async #applyAction({ reference, keys }: Keys): Promise<void> {
    const { source, from, onDelete } = reference
    const changes = rowChanges(source.handle.name, source.declaration)
    const nulls = Object.fromEntries(clearedFields(reference).map((name) => [name, null]))
    // Unless the referenced fields are the key, another row may have the same values, and remain their parent.
    const lost = refersToKey(reference) ? keys : await this.#withoutParent(reference, keys)
    for (const batch of inBatches(lost)) {
      const children = { where: { and: whereKeyIn(from, batch) } }
      const change =
        onDelete === 'cascade' ? changes.deleteMany(children) : changes.updateMany(children, nulls)
      // The children's `onUpdate` may assign another reference.
      const assigned = childReferences(source, change).filter(
        (other) => !other.from.some((name) => Object.hasOwn(nulls, name)),
      )
      await this.#write(source, change, assigned)
    }
  }

  async #requireNoOrphans({ reference, keys }: Keys): Promise<void> {
    const { source, target, from, to } = reference
    for (const batch of inBatches(await this.#withoutParent(reference, keys))) {
      const options = { where: { and: whereKeyIn(from, batch) }, fields: from, limit: 1 }
      const [child] = (await this.#run(['Query', source.handle.name, 'query', [options]])) as Row[]
      if (child === undefined) continue
      const parent = describe(
        to,
        from.map((name) => child[name]),
      )
      throw violation(
        reference,
        `row ${showValue(child['id'])} of '${source.handle.name}' still refers to the row of '${target.handle.name}' with ${parent}`,
        'Delete or change the children first.',
      )
    }
  }

  async #requireParents({ reference, keys }: Keys): Promise<void> {
    const [missing] = await this.#withoutParent(reference, keys)
    if (missing === undefined) return
    throw violation(
      reference,
      `'${reference.target.handle.name}' has no row with ${describe(reference.to, missing)}`,
      'Insert the parent first.',
    )
  }

  async #withoutParent(reference: Reference, keys: readonly JoinKey[]): Promise<JoinKey[]> {
    const { target, to } = reference
    const { name } = target.handle
    const keyOf = (key: JoinKey): unknown =>
      to.length === 1 ? key[0] : Object.fromEntries(to.map((field, at) => [field, key[at]]))
    const found = new Set<string | null>()
    for (const batch of inBatches(keys)) {
      const rows = await this.#run(
        refersToKey(reference)
          ? ['Query', name, 'get', [batch.map(keyOf), { fields: to }]]
          : ['Query', name, 'query', [{ where: { and: whereKeyIn(to, batch) }, fields: to }]],
      )
      for (const row of rows as Row[]) found.add(textIn(row, to))
    }
    return keys.filter((key) => !found.has(textOf(key)))
  }
}

/** Matches at least the rows whose field has one of `values` in any case. It tests only the start of a long string. */
function inAnyCase(field: string, values: readonly unknown[]): Row {
  const isLong = (value: unknown): value is string =>
    typeof value === 'string' && value.length > CASELESS_CHARS
  const listed = { [field]: { in: values.filter((value) => !isLong(value)), ignoreCase: true } }
  const starts = values.filter(isLong).map((text) => {
    const start = text.slice(0, CASELESS_CHARS)
    return { [field]: { startsWith: start.isWellFormed() ? start : start.slice(0, -1), ignoreCase: true } }
  })
  return starts.length === 0 ? listed : { or: [listed, ...starts] }
}

type Written = { readonly result: unknown; readonly rows: readonly Row[] }

/**
 * Runs a write, and also returns `fields` of the rows that it leaves or deletes. Their values can come from defaults, increments
 * or a stored row, so only the node knows them in general.
 */
async function writeReturning(
  run: RunStatement,
  table: Table,
  change: RowChange,
  fields: readonly string[],
): Promise<Written> {
  if (fields.length === 0) return { result: await run(change), rows: [] }
  const [method, name, given, required, options = {}] = change
  const key = keyFieldsOf(table)
  // Of several rows with one key, the last is stored.
  const latest = (rows: readonly Row[]): Row[] => [
    ...new Map(rows.map((row, at) => [(row['id'] ?? null) === null ? at : textIn(row, key), row])).values(),
  ]
  // Without `returning`, the transaction may stage the write, which saves a round trip.
  if (storesAsGiven(table, change, fields)) return { result: await run(change), rows: latest(given as Row[]) }
  const { returning } = options
  // The node refuses any other value.
  if (returning !== undefined && returning !== true && !Array.isArray(returning))
    return { result: await run(change), rows: [] }
  const wanted: readonly string[] = returning === true ? ['*'] : (returning ?? [])
  if (wanted.includes('*')) {
    const result = (await run(change)) as Row[]
    return { result, rows: latest(await withDeclaredNames(table, result, fields)) }
  }
  const added = fields.filter((field) => !wanted.includes(field))
  const extended = [method, name, given, required, { ...options, returning: [...wanted, ...added] }]
  const rows = (await run(extended as unknown as RowChange)) as Row[]
  const isKept = (field: string): boolean => key.includes(field) || !added.includes(field)
  const isPut = method === 'Insert' || method === 'Upsert'
  const result =
    returning !== undefined
      ? rows.map((row) => Object.fromEntries(Object.entries(row).filter(([field]) => isKept(field))))
      : isPut
        ? rows.map((row) => row['id'])
        : rows.length
  return { result, rows: latest(rows) }
}

/** Copies whole rows, in which the node uses the current names of fields, and gives `fields` the names that the handle declares. */
async function withDeclaredNames(
  table: Table,
  rows: readonly Row[],
  fields: readonly string[],
): Promise<Row[]> {
  const copies = rows.map((row) => ({ ...row }))
  await table.declaration.follower?.follow(copies, undefined)
  const missing = fields.find((field) => copies.some((row) => !Object.hasOwn(row, field)))
  if (missing === undefined) return copies
  throw new HoldfastError({
    code: 'schemaMismatch',
    message: `the rows of '${table.handle.name}' have no field '${missing}', which a relation with onDelete uses`,
    hint: 'Correct the schema and the relation.',
  })
}

/** Whether the write stores every given row, and with exactly the given values in `fields`. */
function storesAsGiven(table: Table, change: RowChange, fields: readonly string[]): boolean {
  const { method, rows, options } = partsOf(change)
  if (
    (method !== 'Insert' && method !== 'Upsert') ||
    options.by !== undefined ||
    options.onConflict === 'ignore'
  )
    return false
  return (rows as readonly Row[]).every((row) =>
    fields.every((field) => {
      const value = row[field]
      return isStringField(table, field, row)
        ? typeof value === 'string' && value.isWellFormed()
        : Number.isSafeInteger(value) && declaredType(table, field) !== 'date'
    }),
  )
}

/** A handle need not declare the type of `id`, so its value in `row` decides. */
function isStringField(table: Table, name: string, row: Row | undefined): boolean {
  return name === 'id' ? typeof row?.[name] === 'string' : declaredType(table, name) === 'string'
}

function declaredType({ declaration }: Table, name: string): string | undefined {
  return declaration.fields.find((field) => field.name === name)?.declared.replace('?', '')
}

function refersToKey({ target, to }: Reference): boolean {
  const key = keyFieldsOf(target)
  return to.length === key.length && key.every((name) => to.includes(name))
}

function inBatches(keys: readonly JoinKey[]): (readonly JoinKey[])[] {
  return batchesOf(keys, BATCH_KEYS).flatMap(splitByBranches)
}

function describe(fields: readonly string[], key: JoinKey): string {
  return fields.map((name, at) => `${name} = ${showValue(key[at])}`).join(', ')
}

function violation({ label, from }: Reference, what: string, hint: string): HoldfastError {
  return new HoldfastError({
    code: 'foreignKeyViolation',
    message: `the write violates ${label}: ${what}`,
    hint,
    fields: [...from],
  })
}
