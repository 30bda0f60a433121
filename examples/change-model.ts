/**
 * Moves documents to a new embedding model while the application reads and writes them (docs/guide/schema-changes.md).
 * The alias `docs` names the table that searches use, and a set lists the tables that writes update. Both tables and the keys
 * must be in one group.
 *
 * 1. Create the first table with `moveTo('docs_v1')`. To adopt an existing one, rename it with `keepAlias` and run
 *    `SADD {docs}:written docs_v1`.
 * 2. Deploy a release that has both models, and writes only through `save` and `remove`.
 * 3. Give the new table the grants of the old one, if any, and run `moveTo('docs_v2')`. It embeds each row again and switches
 *    the alias. `search` uses the model of the alias's target, so `setAlias('docs', 'docs_v1')` rolls back.
 * 4. Run `retire('docs_v1')`, and drop that table once the calls in progress have ended.
 */
import type { AtomicOperation, Database, Hit } from 'holdfast'

type Model = { readonly dimension: number; readonly embed: (text: string) => Promise<number[]> }
type Document = { readonly id: number; readonly body: string }

const ALIAS = 'docs'
const WRITTEN = '{docs}:written'
/** Longer than the copy of one row can take. */
const MARKER_TTL_MS = 86_400_000

/** Every write or delete of a document changes the revision of this key. */
const markerOf = (id: number): string => `{docs}:changed:${id}`

export class Documents {
  readonly #db: Database
  readonly #models: Readonly<Record<string, Model>>

  /** `models` maps the name of each table to its model. */
  constructor(db: Database, models: Readonly<Record<string, Model>>) {
    this.#db = db
    this.#models = models
  }

  save({ id, body }: Document): Promise<void> {
    return this.#write(id, async (commit, name) =>
      commit.upsertRows(name, [{ id, body, vector: await this.#modelOf(name).embed(body) }]),
    )
  }

  remove(id: number): Promise<void> {
    return this.#write(id, async (commit, name) => commit.deleteRows(name, [id]))
  }

  /** Resolves the alias first, so that a switch cannot pair the vector of one model with the table of another. */
  async search(text: string): Promise<Hit<Document>[]> {
    const { tables } = this.#db
    const name = (await tables.aliases())[ALIAS] ?? ALIAS
    return tables.get<Document>(name).search(await this.#modelOf(name).embed(text), { fields: ['body'] })
  }

  /** Creates the table, fills it and switches searches to it. Run it again if it is interrupted. */
  async moveTo(name: string): Promise<void> {
    const { tables, keys } = this.#db
    const { dimension } = this.#modelOf(name)
    const target = await tables.create(name, { dimension, hashTag: 'docs', schema: { body: 'string' } })
    const from = (await tables.aliases())[ALIAS] ?? name
    // A retired table has missed deletes, which the copy would not repeat.
    if (from !== name && (await target.count()) > 0 && (await keys.command('SISMEMBER', WRITTEN, name)) === 0)
      throw new Error(`the table ${name} has stale rows; drop it first`)
    await keys.command('SADD', WRITTEN, from, name)
    if (from !== name)
      for await (const { id } of tables.get<Document>(from).scan({ fields: ['id'] })) await this.#copy(id, from, name)
    await tables.setAlias(ALIAS, name)
  }

  /** Stops the writes to a table that searches no longer use. Drop it once the calls in progress have ended. */
  async retire(name: string): Promise<void> {
    if ((await this.#db.tables.aliases())[ALIAS] === name) throw new Error(`searches still use the table ${name}`)
    await this.#db.keys.command('SREM', WRITTEN, name)
  }

  /** The check repeats a write that has missed a new table. */
  async #write(id: number, change: (commit: AtomicOperation, name: string) => Promise<unknown>): Promise<void> {
    const db = this.#db
    for (;;) {
      const commit = db.atomic().check(WRITTEN, await db.keys.revision(WRITTEN))
      const names = (await db.keys.command('SMEMBERS', WRITTEN)) as string[]
      if (names.length === 0) throw new Error('call moveTo() before the first write')
      for (const name of names) await change(commit, name)
      if ((await commit.set(markerOf(id), '', { ttlMs: MARKER_TTL_MS }).commit()).ok) return
    }
  }

  /** The check keeps the copy from overwriting a newer version, or from restoring a deleted row. */
  async #copy(id: number, from: string, to: string): Promise<void> {
    const db = this.#db
    for (;;) {
      const commit = db.atomic().check(markerOf(id), await db.keys.revision(markerOf(id)))
      const [row] = await db.tables.get<Document>(from).get([id])
      if (row === undefined) return
      const vector = await this.#modelOf(to).embed(row.body)
      if ((await commit.upsertRows(to, [{ ...row, vector }]).commit()).ok) return
    }
  }

  #modelOf(name: string): Model {
    const model = this.#models[name]
    if (model === undefined) throw new Error(`this release has no model for the table ${name}`)
    return model
  }
}
