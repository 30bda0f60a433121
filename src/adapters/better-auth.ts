/**
 * A database adapter for Better Auth, with one collection for each model. See docs/guide/adapters.md.
 *
 * @module holdfast/better-auth
 */
import { tryGetCurrentAuthEndpointContext } from '@better-auth/core/context'
import { type CustomAdapter, createAdapterFactory, type DBAdapterInstance } from 'better-auth/adapters'
import { type Database, increment, type Row, type Transaction } from '../connect.ts'
import { AuthRows, type AuthStore, rethrowForAuth } from './auth-rows.ts'
import { type AuthContext, describeTables } from './auth-tables.ts'
import { createOnce } from './create-once.ts'

export type HoldfastAdapterOptions = {
  /** Keeps the collections in one group, as transactions require. It cannot be changed later. Default: `auth`. */
  readonly hashTag?: string
}

/** The `database` option of `betterAuth()`. It creates each collection, and adds new fields and indexes, on first use. */
export function holdfastAdapter(
  db: Database,
  { hashTag = 'auth' }: HoldfastAdapterOptions = {},
): DBAdapterInstance {
  // The schemas are known only at run time, so the rows are untyped.
  const create = createOnce(db) as unknown as AuthStore['create']
  const adapterIn =
    (tx?: Transaction): DBAdapterInstance =>
    (options) =>
      createAdapterFactory({
        config: {
          adapterId: 'holdfast',
          adapterName: 'Holdfast',
          supportsJSON: true,
          supportsArrays: true,
          transaction:
            tx === undefined && ((callback) => transact(db, (next) => callback(adapterIn(next)(options)))),
        },
        adapter: (context) =>
          methodsOf(context, new AuthRows({ db, create, tables: describeTables(context, hashTag) }, tx)),
      })(options)
  return adapterIn()
}

/**
 * Better Auth sets the session cookie inside the transaction of a sign-up. An attempt that does not commit must take it back,
 * or the loser of a race would receive a signed cookie for a user that does not exist.
 */
async function transact<Result>(db: Database, run: (tx: Transaction) => Promise<Result>): Promise<Result> {
  const { responseHeaders: headers, context } = tryGetCurrentAuthEndpointContext() ?? {}
  const [cookies, session] = [headers?.getSetCookie() ?? [], context?.newSession ?? null]
  const restoreResponse = (): void => {
    headers?.delete('set-cookie')
    for (const cookie of cookies) headers?.append('set-cookie', cookie)
    context?.setNewSession(session)
  }
  let hasReturned = false
  try {
    return await db.transaction(async (tx) => {
      if (tx.attempt > 1) restoreResponse()
      hasReturned = false
      const result = await run(tx)
      hasReturned = true
      return result
    })
  } catch (error) {
    // A callback that throws has chosen its own response, such as a redirect that clears a cookie.
    if (hasReturned) restoreResponse()
    return rethrowForAuth(error)
  }
}

/** Better Auth lets each caller choose the type of a row, hence the casts. */
function methodsOf({ getFieldName }: AuthContext, rows: AuthRows): CustomAdapter {
  const findMany: CustomAdapter['findMany'] = ({ model, modelKey, where, limit, offset, select, sortBy }) => {
    const nameOf = (field: string): string => getFieldName({ model: modelKey ?? model, field })
    return rows.find(model, {
      where: rows.where(model, where),
      limit,
      offset: offset ?? 0,
      ...(sortBy && { orderBy: { [nameOf(sortBy.field)]: sortBy.direction } }),
      ...(select !== undefined && select.length > 0 && { fields: select.map(nameOf) }),
    }) as Promise<never>
  }
  return {
    findMany,
    findOne: async (query) => (await findMany<never>({ ...query, limit: 1 }))[0] ?? null,
    count: ({ model, where }) => rows.count(model, rows.where(model, where)),
    create: ({ model, data }) => rows.insert(model, data) as Promise<never>,
    update: ({ model, where, update }) => rows.updateOne(model, where, update as Row) as Promise<never>,
    updateMany: ({ model, where, update }) => rows.updateMany(model, rows.where(model, where), update),
    incrementOne: ({ model, where, increment: deltas, set }) => {
      const increments = Object.entries(deltas).map(([field, delta]) => [field, increment(delta)] as const)
      return rows.updateOne(model, where, { ...set, ...Object.fromEntries(increments) }) as Promise<never>
    },
    delete: async ({ model, where }) => {
      if (where.length > 0) await rows.deleteMany(model, rows.where(model, where))
    },
    deleteMany: ({ model, where }) => rows.deleteMany(model, rows.where(model, where)),
    consumeOne: ({ model, where }) => rows.deleteOne(model, where) as Promise<never>,
  }
}
