/** The references of Better Auth's schema, and those of an application's tables to its users. */
import { betterAuth } from 'better-auth'
import { expect, test, vi } from 'vitest'
import { holdfastAdapter } from '../../../src/adapters/better-auth.ts'
import { startDatabase } from './database.mjs'

const [db] = await startDatabase()
const PASSWORD = 'long enough'
const VIOLATION = { code: 'foreignKeyViolation' }
const count = (name) => db.tables.get(name).count()

/** Each test has its own tables, whose names begin with `prefix`. */
function authOn(prefix, schema = {}) {
  const warnings = []
  const auth = betterAuth({
    database: holdfastAdapter(db),
    baseURL: 'http://localhost',
    secret: 'a secret of at least thirty-two characters',
    emailAndPassword: {
      enabled: true,
      password: { hash: async (text) => text, verify: async ({ hash, password }) => hash === password },
    },
    logger: { log: (_level, message) => message.includes('Holdfast') && warnings.push(message) },
    user: { modelName: `${prefix}_user`, deleteUser: { enabled: true } },
    session: { modelName: `${prefix}_session` },
    account: { modelName: `${prefix}_account` },
    plugins: [{ id: 'tables', schema }],
  })
  const signUp = async (email) => {
    const body = { email, name: email, password: PASSWORD }
    const response = await auth.api.signUpEmail({ body, asResponse: true })
    const headers = { cookie: response.headers.getSetCookie()[0].split(';')[0] }
    const { user } = await response.json()
    return { ...user, remove: () => auth.api.deleteUser({ headers, body: { password: PASSWORD } }) }
  }
  return { auth, signUp, warnings }
}

const referring = (model, onDelete) => ({
  fields: { parentId: { type: 'string', required: false, references: { model, field: 'id', onDelete } } },
})

test("deleteUser cascades to an application's table, and is refused for a restrict one", async () => {
  // The application creates its tables before Better Auth has created `user`.
  const [notes, invoices] = await Promise.all(
    Object.entries({ notes: 'cascade', invoices: 'restrict' }).map(([name, onDelete]) =>
      db.tables.create(name, {
        schema: { userId: 'string' },
        references: [{ from: 'userId', table: 'app_user', onDelete }],
      }),
    ),
  )
  const { auth, signUp, warnings } = authOn('app')
  const [sales, support] = [await signUp('sales@example.com'), await signUp('support@example.com')]
  await notes.insert([sales, support].map((user, id) => ({ id, userId: user.id })))
  await invoices.insert([{ id: 1, userId: support.id }])

  await sales.remove()
  await expect(support.remove()).rejects.toMatchObject(VIOLATION)
  expect(await notes.query({ limit: 9 })).toEqual([{ id: 1, userId: support.id }])
  expect(await Promise.all(['app_user', 'app_account', 'app_session'].map(count))).toEqual([1, 1, 1])
  await auth.api.signInEmail({ body: { email: support.email, password: PASSWORD } })
  expect(warnings).toEqual([])
})

test('the node enforces the references of the schema for other writers', async () => {
  const { auth, signUp } = authOn('node', {
    node_device: referring('user', 'set null'),
    node_key: referring('user', 'no action'),
    node_external: referring('elsewhere'),
  })
  const [{ id }, { adapter }] = [await signUp('sales@example.com'), await auth.$context]
  for (const model of ['node_device', 'node_key', 'node_external'])
    await adapter.create({ model, data: { parentId: id } })
  await expect(db.tables.get('node_session').insert([{ id: 'a', userId: 'b' }])).rejects.toMatchObject(
    VIOLATION,
  )
  const users = db.tables.get('node_user')
  await expect(users.delete([id])).rejects.toMatchObject(VIOLATION)
  await adapter.deleteMany({ model: 'node_key', where: [] })
  await users.delete([id])
  expect(await Promise.all(['node_account', 'node_session'].map(count))).toEqual([0, 0])
  expect(await adapter.findMany({ model: 'node_device' })).toMatchObject([{ parentId: null }])
})

test('a restart accepts the references that a table has, also one that the application has declared', async () => {
  const schema = { own_device: referring('user') }
  await db.tables.create('own_device', {
    id: 'string',
    schema: { parentId: 'string?' },
    references: [{ from: 'parentId', table: 'own_user', onDelete: 'cascade' }],
  })
  using logged = vi.spyOn(console, 'error')
  for (const email of ['sales@example.com', 'support@example.com']) {
    const { auth, signUp, warnings } = authOn('own', schema)
    const [{ id }, { adapter }] = [await signUp(email), await auth.$context]
    await adapter.create({ model: 'own_device', data: { parentId: id } })
    expect(warnings).toEqual([])
  }
  expect(await count('own_device')).toBe(2)
  expect(logged.mock.calls.flat().join()).not.toMatch(/dropReference/)
})

test('orphans of an earlier release are kept and reported, and deletes still apply every action', async () => {
  const schema = {
    old_team: referring('user'),
    old_token: referring('old_team'),
    old_audit: referring('old_token', 'restrict'),
    old_device: referring('old_token', 'set null'),
  }
  // Reads create the tables without references, as release 0.11.0 did.
  const { adapter: reader } = await authOn('old', schema).auth.$context
  for (const model of ['user', ...Object.keys(schema)]) await reader.count({ model })
  for (const name of ['old_token', 'old_audit', 'old_device'])
    await db.tables.get(name).insert([{ id: 'orphan', parentId: 'deleted' }])

  const { auth, signUp, warnings } = authOn('old', schema)
  const [user, { adapter }] = [await signUp('sales@example.com'), await auth.$context]
  expect(warnings).toHaveLength(3)
  expect(warnings[0]).toMatch(/old_token\.parentId to old_team: .*deleted.*Delete or correct such rows/)
  const create = (model, { id }) => adapter.create({ model, data: { parentId: id } })
  // The node enforces the rule of the team, but not those below it.
  const token = await create('old_token', await create('old_team', user))
  const [audit, device] = [await create('old_audit', token), await create('old_device', token)]
  await expect(user.remove()).rejects.toMatchObject(VIOLATION)
  await db.tables.get('old_audit').delete([audit.id])
  await user.remove()
  expect(await Promise.all(['old_user', 'old_account', 'old_team'].map(count))).toEqual([0, 0, 0])
  expect(await adapter.findMany({ model: 'old_token' })).toMatchObject([{ id: 'orphan' }])
  expect(await db.tables.get('old_device').get([device.id])).toMatchObject([{ parentId: null }])

  for (const name of ['old_token', 'old_audit', 'old_device']) await db.tables.get(name).delete(['orphan'])
  const restarted = authOn('old', schema)
  await restarted.signUp('support@example.com')
  expect(restarted.warnings).toEqual([])
  await expect(create('old_token', { id: 'deleted' })).rejects.toMatchObject(VIOLATION)
})
