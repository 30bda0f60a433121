/** Better Auth in two application instances: races, plugins and large tables, which its own suite does not cover. */
import { betterAuth } from 'better-auth'
import { admin, deviceAuthorization, jwt, organization, twoFactor, username } from 'better-auth/plugins'
import { expect, test } from 'vitest'
import { holdfastAdapter } from '../../../src/adapters/better-auth.ts'
import { startDatabase } from './database.mjs'

const RACERS = 20
const handles = await startDatabase()
const [db] = handles

function authOn(handle, plugins = [], options = {}) {
  return betterAuth({
    database: holdfastAdapter(handle),
    baseURL: 'http://localhost',
    secret: 'a secret of at least thirty-two characters',
    // A slow hash would spread the sign-ups out.
    emailAndPassword: {
      enabled: true,
      password: { hash: async (text) => text, verify: async ({ hash, password }) => hash === password },
    },
    rateLimit: { storage: 'database' },
    plugins,
    ...options,
  })
}
const instances = handles.map((handle) => authOn(handle))
const adapters = await Promise.all(instances.map(async (auth) => (await auth.$context).adapter))
const [adapter] = adapters

const race = (run) => Promise.all(Array.from({ length: RACERS }, (_, at) => run(at % 2, at)))
const request = (email) => ({ body: { email, name: email, password: 'long enough' }, asResponse: true })
const count = (name, where = {}) => db.tables.get(name).count({ where })

test('of racing sign-ups with one email, one succeeds and the others get a client error', async () => {
  for (let round = 1; round <= 5; round++) {
    const responses = await race((side) =>
      instances[side].api.signUpEmail(request(`race${round}@example.com`)),
    )
    expect(responses.map(({ status }) => status).sort((left, right) => left - right)).toEqual([
      200,
      ...Array(RACERS - 1).fill(422),
    ])
    // After a double click, the cookie of a discarded attempt would replace the valid one.
    for (const { ok, headers } of responses) expect(headers.getSetCookie()).toHaveLength(ok ? 1 : 0)
    for (const name of ['user', 'account', 'session']) expect(await count(name)).toBe(round)
  }
})

test('racing sign-ups with different emails all succeed', async () => {
  const responses = await race((side, at) =>
    instances[side].api.signUpEmail(request(`user${at}@example.com`)),
  )
  expect(responses.map(({ status }) => status)).toEqual(Array(RACERS).fill(200))
})

test('a duplicate has the code that Better Auth recognizes', async () => {
  const create = (target) =>
    target.create({ model: 'user', data: { name: 'twice', email: 'twice@example.com' } })
  await create(adapter)
  await expect(create(adapter)).rejects.toMatchObject({ code: '23505' })
  await expect(adapter.transaction(create)).rejects.toMatchObject({ code: '23505' })
})

test('racers consume each token once, and never pass the guard of a counter', async () => {
  for (const value of ['a', 'b'])
    await adapter.create({
      model: 'verification',
      data: { identifier: 'token', value, expiresAt: new Date() },
    })
  const tokens = await race((side) =>
    adapters[side].consumeOne({ model: 'verification', where: [{ field: 'identifier', value: 'token' }] }),
  )
  expect(
    tokens.flatMap((token) => token?.value ?? []).sort((left, right) => left.localeCompare(right)),
  ).toEqual(['a', 'b'])

  await adapter.create({ model: 'rateLimit', data: { key: 'client', count: 0 } })
  const where = [
    { field: 'key', value: 'client' },
    { field: 'count', operator: 'lt', value: 3 },
  ]
  const rows = await race((side) =>
    adapters[side].incrementOne({ model: 'rateLimit', where, increment: { count: 1 } }),
  )
  expect(rows.flatMap((row) => row?.count ?? []).sort((left, right) => left - right)).toEqual([1, 2, 3])
})

test('plugins extend existing collections, and deleting a user deletes the rows that refer to it', async () => {
  const { user } = await (await instances[0].api.signUpEmail(request('owner@example.com'))).json()
  const auth = authOn(db, [
    admin(),
    deviceAuthorization(),
    jwt(),
    organization({ teams: { enabled: true } }),
    twoFactor(),
    username(),
  ])
  const { adapter: extended, tables } = await auth.$context
  for (const model of Object.keys(tables)) await extended.count({ model })
  const existing = await extended.findOne({ model: 'user', where: [{ field: 'id', value: user.id }] })
  expect(existing).toMatchObject({ banned: false, twoFactorEnabled: false, banReason: null })
  const signedIn = await auth.api.signInEmail(request(user.email))
  const headers = { cookie: signedIn.headers.get('set-cookie').split(';')[0] }
  await auth.api.createOrganization({ headers, body: { name: 'Support', slug: 'support' } })
  await auth.api.enableTwoFactor({ headers, body: { password: 'long enough' } })
  const owned = () =>
    Promise.all(['account', 'session', 'member', 'twoFactor'].map((name) => count(name, { userId: user.id })))
  expect(await owned()).toEqual([1, 2, 1, 1])
  await extended.delete({ model: 'user', where: [{ field: 'id', value: user.id }] })
  expect(await owned()).toEqual([0, 0, 0, 0])
})

test('an administrator filters users by a date without a time', async () => {
  const signedUp = await instances[0].api.signUpEmail(request('admin@example.com'))
  const { user } = await signedUp.json()
  await db.tables.get('user').update([user.id], { createdAt: new Date('2019-12-31') })
  const { users } = await authOn(db, [admin({ adminUserIds: [user.id] })]).api.listUsers({
    headers: { cookie: signedUp.headers.get('set-cookie').split(';')[0] },
    query: { filterField: 'createdAt', filterOperator: 'lt', filterValue: '2020-01-01' },
  })
  expect(users.map(({ id }) => id)).toEqual([user.id])
})

test('lists page beyond the window of one query', async () => {
  await adapter.count({ model: 'user' })
  const emails = Array.from({ length: 17_000 }, (_, at) => `${99_999 - at}@example.org`)
  await db.tables.get('user').insert(emails.map((email) => ({ id: email, name: 'bulk', email })))
  const list = {
    model: 'user',
    where: [{ field: 'name', value: 'bulk' }],
    sortBy: { field: 'email', direction: 'desc' },
  }
  const page = await adapter.findMany({ ...list, offset: 16_900, limit: 3 })
  expect(page.map(({ email }) => email)).toEqual(emails.slice(16_900, 16_903))
})

test('racing sign-ups send one verification email', async () => {
  const sent = []
  const emailVerification = {
    sendOnSignUp: true,
    sendVerificationEmail: async ({ user }) => sent.push(user.email),
  }
  const auth = authOn(db, [], { emailVerification })
  await race(() => auth.api.signUpEmail(request('mailed@example.com')))
  expect(sent).toEqual(['mailed@example.com'])
})

test('names can have hyphens, and the values of a form are converted', async () => {
  const additionalFields = {
    'shoe-size': { type: 'number' },
    zip: { type: 'string', fieldName: 'zip code' },
    news: { type: 'boolean' },
  }
  const auth = authOn(db, [], {
    user: { modelName: 'app-user', additionalFields },
    session: { modelName: 'app-session', fields: { userId: 'user-id' } },
    account: { modelName: 'app-account' },
  })
  const { body } = request('form@example.com')
  const { user } = await auth.api.signUpEmail({
    body: { ...body, 'shoe-size': '42', zip: 12_345, news: 'false' },
  })
  expect(user).toMatchObject({ 'shoe-size': 42, zip: '12345', news: false })
  const { adapter: renamed } = await auth.$context
  const query = { model: 'user', where: [{ field: 'shoe-size', value: 42 }] }
  await expect(renamed.update({ ...query, update: { 'shoe-size': '' } })).rejects.toThrow(/shoe_size/)
  await renamed.update({ ...query, update: { zip: '1' } })
  expect(
    await renamed.findMany({ ...query, select: ['zip'], sortBy: { field: 'shoe-size', direction: 'asc' } }),
  ).toEqual([{ zip: '1' }])
  expect(await count('app_session', { user_id: user.id })).toBe(1)
  await renamed.delete(query)
  expect([await count('app_user'), await count('app_session')]).toEqual([0, 0])
})

test('a secondaryStorage and a hook can use the database of the adapter during a sign-up', async () => {
  const secondaryStorage = {
    get: (key) => db.keys.get(key),
    set: (key, value, ttl) => db.keys.set(key, value, ttl ? { ttlMs: 1_000 * ttl } : {}),
    delete: async (key) => void (await db.keys.delete(key)),
  }
  const databaseHooks = { user: { create: { before: async () => void (await db.keys.increment('hooked')) } } }
  const { api } = authOn(db, [], { secondaryStorage, databaseHooks })
  const { token } = await api.signUpEmail({
    body: { name: 'Ada', email: 'stored@example.com', password: 'long enough' },
  })
  expect([await db.keys.has(token), await db.keys.has('hooked')]).toEqual([true, true])
})
