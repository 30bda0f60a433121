/** Reads with relations that are in progress or queued when their handle closes or an outage begins. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connect, type Database, HoldfastError, open } from '../../../src/index.ts'
import { RemoteTransport } from '../../../src/library/remote/remote-transport.ts'
import { readEndpointsJson, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

async function createUsers(db: Database) {
  const users = await db.tables.create('users', { dimension: 2, schema: { managerId: 'integer' } })
  await users.insert([{ id: 1, vector: [1, 0], managerId: 1 }])
  return db.tables.relate({ users }, { users: { manager: { one: 'users', from: 'managerId' } } }).users
}

const OPTIONS = { fields: [], with: { manager: { fields: [] } } } as const

test('close() waits for reads with relations', async () => {
  const db = await open({ dataDir: ':memory:' })
  const users = await createUsers(db)
  const reads = Array.from({ length: 70 }, () => users.first(OPTIONS))
  const [rows, hits] = await Promise.all([Promise.all(reads), users.search([1, 0], OPTIONS), db.close()])
  for (const row of [...rows, hits[0]?.row]) assert.deepEqual(row, { id: 1, manager: { id: 1 } })
  await assert.rejects(users.first(OPTIONS), { code: 'closed' })
})

test('during an outage, queued reads do not each wait for a deadline of their own', async (t) => {
  const directory = await temporaryDirectory(t)
  await startNodeProcess(t, directory)
  const { host, port } = (await readEndpointsJson(directory)).redis
  const { mock } = t.mock.method(RemoteTransport.prototype, 'call')
  await using db = await connect(`holdfast://${host}:${port}`)
  const users = await createUsers(db)
  // Any other error concerns only its own read. The last round also shows that later reads are sent again.
  for (const [code, sent] of [
    ['deadlineExceeded', 64],
    ['noLeader', 64],
    ['readTimeout', 200],
  ] as const) {
    mock.resetCalls()
    mock.mockImplementation(() => Promise.reject(new HoldfastError({ code, message: 'injected' })) as never)
    await Promise.all(Array.from({ length: 200 }, () => assert.rejects(users.first(OPTIONS), { code })))
    assert.equal(mock.callCount(), sent, code)
  }
})
