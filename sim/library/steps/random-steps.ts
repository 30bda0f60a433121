/**
 * Generates migration steps as source code, because the journal identifies a step and its unnamed functions by their text.
 *
 * The steps follow the manual, so each has one right result. A write that is not idempotent is in the step's `transaction`,
 * and a condition asks whether its own change has been made, which no other change can falsify.
 */
import type { SimRandom } from '../../world/random.ts'

const TYPES = { price: 'integer?', currency: 'string?', tax: 'integer?', note: 'string?' } as const
type Field = keyof typeof TYPES

export const RANDOM_TABLE = { id: 'auto', schema: { ...TYPES, tag: 'string?' } } as const

/** Code that uses the fields of `TYPES` as `$price`, which stands for the field's name at that point of the step. */
const FUNCTIONS = [
  "({ $price: row.$price * (row.$currency === 'JPY' ? 1 : 100) })",
  '({ $price: row.$price + 1 })',
  '({ $tax: row.$price })',
  '({ $tax: row.$price * 2 })',
  "(row.$currency === 'EUR' ? { $tax: row.$price } : null)",
  "({ $currency: 'EUR' })",
  "({ $note: 'in ' + row.$currency })",
  '({ ...row, $note: typeof row.id })',
  '({ $tax: null })',
]
/** These give the same result if they run twice. */
const COPIES = ['({ $tax: row.$price })', "({ $note: 'in ' + row.$currency })"]
const FILTERS = [
  '{ $tax: null }',
  '{ $note: null }',
  "{ $currency: 'EUR' }",
  "{ $currency: { ne: 'EUR' } }",
  '{ $price: { lt: 50 } }',
  '{ $price: { gt: 6 } }',
  "{ $note: { ne: 'none' } }",
  "{ $currency: 'EUR', $tax: null }",
]
const UPDATES = ["{ $currency: 'EUR' }", '{ $price: 7 }', '{ $tax: null }', '{ $note: null }']
const VALUES: Readonly<Record<Field, string>> = { price: '9', currency: "'EUR'", tax: 'null', note: 'null' }
const CHANGES_MAX = 5

/** Returns the source of an expression, which has `db`, `name`, `table` and `increment` in scope and yields a step's `run`. */
export function randomStep(random: SimRandom): string {
  return new StepWriter(random).write()
}

class StepWriter {
  readonly #random: SimRandom
  /** The current name of each field that the step has not dropped. */
  readonly #names = new Map(Object.keys(TYPES).map((field) => [field as Field, field]))
  /** The fields that the rebuilds have added. */
  readonly #added: string[] = []
  /** The functions that are declared outside `run`, so that its source lacks their code. */
  readonly #helpers: string[] = []
  #hasUnnamedTransaction = false
  /** Numbers the changes, to give each its own name, key and row. */
  #at = 0

  constructor(random: SimRandom) {
    this.#random = random
  }

  write(): string {
    const changes = [
      () => this.#backfill(),
      () => this.#backfill(),
      () => this.#backfill(),
      () => this.#transaction(),
      () => this.#transaction(),
      () => this.#plainWrite(),
      () => this.#rebuild(),
      () => this.#changeField(),
    ]
    // The rules for repeated writes depend on the fields that a step has read.
    const lines = this.#random.chance(0.4) ? ['JSON.stringify(await table.query({ limit: 99 }))'] : []
    for (let left = 2 + this.#random.below(CHANGES_MAX - 2); left > 0; left--) {
      this.#at += 1
      lines.push(this.#random.pick(changes)())
    }
    // A missed row stops a step only before a drop.
    this.#at += 1
    lines.push(this.#drop())
    const body = lines.map((line) => `  ${line}\n`).join('')
    return `(() => {\n${this.#helpers.join('')}return async (step) => {\n${body}}\n})()`
  }

  #backfill(): string {
    const [change, where] = [this.#template(FUNCTIONS), this.#template(FILTERS)]
    if (change === undefined) return ''
    const [isNamed, isGuarded] = [this.#random.chance(0.6), this.#random.chance(0.2)]
    const options = [
      isNamed && `name: 'b${this.#at}'`,
      where && this.#random.chance(0.7) && `where: ${where}`,
    ]
    const given = this.#rowFunction(change, isGuarded && !isNamed)
    const call = `await step.backfill(table, ${given}, { ${options.filter(Boolean).join(', ')} })`
    if (!isGuarded) return call
    const key = `name + ':${this.#at}'`
    return `if (!(await db.keys.has(${key}))) { ${call}; await db.keys.set(${key}, 1) }`
  }

  #transaction(): string {
    const isNamed = this.#hasUnnamedTransaction || this.#random.chance(0.5)
    this.#hasUnnamedTransaction ||= !isNamed
    const statements = Array.from({ length: 1 + this.#random.below(2) }, () => this.#statement())
    const key = `name + ':${this.#at}'`
    const [guard, last] = this.#random.pick([
      ['', ''],
      [`if (!(await table.getBy({ tag: 't${this.#at}' }))) `, `await tx.table(name).${this.#insert()}`],
      [`if (!(await db.keys.has(${key}))) `, `await tx.keys.increment(${key})`],
    ])
    const callback = this.#function(`async (tx) => { ${[...statements, last].join('; ')} }`)
    return `${guard}await step.transaction(${callback}${isNamed ? `, { name: 't${this.#at}' }` : ''})`
  }

  #statement(): string {
    const [changes, filter] = [
      this.#template([...UPDATES, '{ $price: increment(1) }']),
      this.#template(FILTERS),
    ]
    const rows =
      filter && this.#random.chance(0.5) ? `{ where: ${filter} }` : `[${2 + 2 * this.#random.below(4)}]`
    const count = "await tx.keys.increment(name + ':count')"
    const update = changes === undefined ? count : `await tx.table(name).update(${rows}, ${changes})`
    return this.#random.pick([
      update,
      update,
      this.#eachRow('tx.table(name)', this.#template(FUNCTIONS)) ?? count,
      count,
      `await tx.table(name).upsert([${this.#row(true, 'added')}])`,
      `await tx.table(name).delete([${2 + 2 * this.#random.below(4)}])`,
    ])
  }

  #eachRow(table: string, change: string | undefined): string | undefined {
    const update = `await ${table}.update([row.id], { ...${change}, id: undefined })`
    return change && `for (const row of await ${table}.query({ limit: 3 })) if (${change}) ${update}`
  }

  #plainWrite(): string {
    const [changes, filter] = [this.#template(UPDATES), this.#template(FILTERS)]
    const once = (call: string): string => `await step.once('w${this.#at}', () => ${call})`
    return this.#random.pick([
      `if (!(await table.getBy({ tag: 't${this.#at}' }))) await table.${this.#insert()}`,
      once(`table.upsert([${this.#row(true)}])`),
      `await step.once('w${this.#at}', async () => { ${this.#eachRow('table', this.#template(COPIES)) ?? ''} })`,
      changes && filter
        ? once(`table.updateMany({ where: ${filter} }, ${changes})`)
        : once('table.delete([2])'),
      `await db.keys.set(name + ':${this.#at}', 1)`,
    ])
  }

  #rebuild(): string {
    const change = this.#template(FUNCTIONS) ?? '({})'
    const added = `added${this.#at}`
    this.#added.push(added)
    const schema = Object.fromEntries([
      ...Array.from(this.#names, ([field, name]) => [name, TYPES[field]]),
      ...['tag', ...this.#added].map((name) => [name, 'string?']),
    ]) as object
    const isKeyed = this.#random.chance(0.5)
    const guard = this.#random.chance(0.5)
      ? `if (!('${added}' in (await db.tables.describe(name)).fields)) `
      : ''
    const options = `{ id: 'auto', schema: ${JSON.stringify(schema)} }`
    const given = this.#rowFunction(`({ ...${change}, ${added}: 'yes' })`, guard !== '' && !isKeyed)
    return `${guard}await db.tables.rebuild(name, ${options}, ${given}${isKeyed ? `, { key: 'r${this.#at}' }` : ''})`
  }

  #changeField(): string {
    if (this.#random.chance(0.6)) return this.#drop()
    const [field, name] = this.#random.pick([...this.#names])
    this.#names.set(field, `${field}${this.#at}`)
    return this.#changeSchema(`db.tables.renameField(name, '${name}', '${field}${this.#at}')`, name)
  }

  #drop(): string {
    const sources = [...this.#names].filter(([field]) => field === 'price' || field === 'currency')
    const [field, name] = this.#random.pick(
      sources.length > 0 && this.#random.chance(0.8) ? sources : [...this.#names],
    )
    if (this.#names.size === 1) return ''
    this.#names.delete(field)
    return this.#changeSchema(`db.tables.dropField(name, '${name}')`, name)
  }

  #changeSchema(call: string, field: string): string {
    return this.#random.pick([
      `await ${call}`,
      `await step.once('s${this.#at}', () => ${call})`,
      `if ('${field}' in (await db.tables.describe(name)).fields) await ${call}`,
    ])
  }

  #insert(): string {
    return this.#random.chance(0.5) ? `insert([${this.#row(false)}])` : `upsert([${this.#row(true)}])`
  }

  /** A new row. Its ID is generated, or lies before or after those of the table, which are even. */
  #row(hasId: boolean, tag = `t${this.#at}`): string {
    const id = this.#random.pick([-1, 1_001]) + 2 * this.#at + (tag === 'added' ? 20 : 0)
    const values = Array.from(this.#names, ([field, name]) => `${name}: ${VALUES[field]}`)
    return `{ ${hasId ? `id: ${id}, ` : ''}tag: '${tag}', ${values.join(', ')} }`
  }

  /** The manual requires that a function without a name, if it is called conditionally, has its own code inside `run`. */
  #rowFunction(result: string, isConditional: boolean): string {
    if (!isConditional) return this.#function(`(row) => ${result}`)
    return `(row) => ${result}`.replaceAll(/(?<!')\brow\b/g, `row${this.#at}`)
  }

  #function(code: string): string {
    if (this.#random.chance(0.5)) return code
    this.#helpers.push(`const change${this.#at} = ${code}\n`)
    return `change${this.#at}`
  }

  /** Picks a template whose fields exist, and fills in their names. */
  #template(templates: readonly string[]): string | undefined {
    const usable = templates
      .map((one) => one.replaceAll(/\$(\w+)/g, (all, field: Field) => this.#names.get(field) ?? all))
      .filter((one) => !one.includes('$'))
    return usable.length === 0 ? undefined : this.#random.pick(usable)
  }
}
