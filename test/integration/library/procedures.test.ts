/** The procedure module of real nodes: its loading, its hash, privileges and monitoring. The simulator tests the calls themselves. */

import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { Redis } from 'ioredis'
import { connect, open } from '../../../src/index.ts'
import * as shop from '../../support/shop-procedures.ts'
import {
  ANY_PORTS,
  readEndpointsJson,
  runHoldfast,
  startNodeProcess,
  temporaryDirectory,
} from '../holdfast-process.ts'
import { succeeded } from '../milvus-client.ts'
import { addUser, type GrantSpec, ROOT_PASSWORD, startRbacNode } from '../rbac-node.ts'

const SHOP = join(import.meta.dirname, '../../support/shop-procedures.ts')
const PACKAGE = new URL('../../../src/connect.ts', import.meta.url).href
const HANG = { timeout: 240_000 }
const onLog = (): void => {}

test('open() runs the module for all handles, also those of a shared directory', HANG, async (t) => {
  const dataDir = await temporaryDirectory(t)
  await using db = await open<typeof shop>({ dataDir, shared: true, procedures: pathToFileURL(SHOP), onLog })
  await assert.rejects(open({ dataDir, shared: true }), { message: /other options: procedures/ })
  const accounts = await db.tables.create('accounts', shop.ACCOUNTS)
  await db.tables.create('entries', shop.ENTRIES)
  await accounts.insert([1, 2].map((id) => ({ id, cents: 500 })))
  const calls = Array.from({ length: 500 }, () =>
    db.procedures.call('transfer', { from: 1, to: 2, cents: 1 }),
  )
  const balances: number[] = await Promise.all(calls)
  assert.equal(new Set(balances).size, 500)
  assert.deepEqual(
    (await accounts.get([1, 2])).map(({ cents }) => cents),
    [0, 1_000],
  )
  // @ts-expect-error -- the module has no such procedure
  await assert.rejects(db.procedures.call('ACCOUNTS'), { code: 'procedureNotFound' })
  // @ts-expect-error -- the argument has the wrong type
  await assert.rejects(db.procedures.call('closeAccount', 'one'), { code: 'parameterInvalid' })
  await assert.rejects(
    db.transaction(() => db.procedures.call('echo', 1)),
    { message: /outside tx/ },
  )
})

test("a module imports the node's own package, which need not be installed beside it", HANG, async (t) => {
  const directory = await temporaryDirectory(t)
  const procedures = join(directory, 'module.mjs')
  await writeFile(join(directory, 'required.cjs'), "module.exports = require('holdfast')")
  await writeFile(
    procedures,
    `import { procedure } from 'holdfast/connect'
    import required from './required.cjs'
    export const isSame = procedure({ tables: { a: {} } }, () => required.procedure === procedure)`,
  )
  await using db = await open({ dataDir: ':memory:', procedures, onLog })
  await db.tables.create('a', { schema: { n: 'integer' } })
  assert.equal(await db.procedures.call('isSame'), true)
})

test('a node refuses to start with a broken module', HANG, async (t) => {
  const directory = await temporaryDirectory(t)
  const sources: readonly (readonly [string, RegExp])[] = [
    ['export const a = (', /SyntaxError/],
    ["throw new Error('no settings')", /no settings\s+at .*module1.mjs:1/],
    ['export const a = 1', /exports no result of procedure\(\)/],
    ['process.exit(0)', /cannot call process.exit/],
    [
      `import { procedure } from '${PACKAGE}'\nexport const a = procedure({ tables: {} }, () => {})`,
      /at least one table/,
    ],
  ]
  for (const [at, [source, message]] of sources.entries()) {
    const procedures = join(directory, `module${at}.mjs`)
    await writeFile(procedures, source)
    await assert.rejects(open({ dataDir: join(directory, 'data'), procedures, onLog }), {
      code: 'invalidConfiguration',
      message,
    })
  }
  const environment = { HOLDFAST_PROCEDURES: join(directory, 'module1.mjs') }
  const { code, err } = await runHoldfast(t, ['start', '--data-dir', join(directory, 'data'), ...ANY_PORTS], {
    environment,
  })
  assert.notEqual(code, 0)
  assert.match(err, /the procedure module .*module1.mjs cannot be loaded: no settings/)
})

test('status shows a hash of the module and its imports, and doctor compares the nodes', HANG, async (t) => {
  const start = async (fee: number, words: readonly string[]) => {
    const directory = await temporaryDirectory(t)
    await writeFile(join(directory, 'fee.mjs'), `export default ${fee}`)
    await writeFile(
      join(directory, 'module.mjs'),
      `import { procedure } from '${PACKAGE}'\nimport fee from './fee.mjs'\nexport const getFee = procedure({ tables: { a: {} } }, () => fee)`,
    )
    await startNodeProcess(t, join(directory, 'data'), [
      '--procedures',
      join(directory, 'module.mjs'),
      ...words,
    ])
    return { dataDir: join(directory, 'data'), ...(await readEndpointsJson(join(directory, 'data'))) }
  }
  const first = await start(1, [])
  const second = await start(2, ['--join', `127.0.0.1:${first.peer.port}`])
  const status = await runHoldfast(t, ['status', '--data-dir', first.dataDir])
  assert.match(status.out, /rocedures.*[0-9a-f]{16}/)
  const doctor = await runHoldfast(t, ['doctor', '--data-dir', first.dataDir])
  assert.match(doctor.out, /different procedure modules/)

  // Both gateways forward to the leader, so they return the same fee.
  await using one = await connect(`holdfast://127.0.0.1:${first.redis.port}`)
  await using two = await connect(`holdfast://127.0.0.1:${second.redis.port}`)
  await one.tables.create('a', { schema: { n: 'integer' } })
  assert.equal(await one.procedures.call('getFee'), await two.procedures.call('getFee'))
})

test(
  'a call needs the privileges for all that its procedure declares, and is reported by name',
  HANG,
  async (t) => {
    const node = await startRbacNode(t, ['--procedures', SHOP])
    const { redis, http } = await readEndpointsJson(node.directory)
    await using root = await connect(`holdfast://:${ROOT_PASSWORD}@127.0.0.1:${redis.port}`)
    await (await root.tables.create('accounts', shop.ACCOUNTS)).insert([{ id: 1, cents: 1 }])
    await root.tables.create('entries', shop.ENTRIES)
    const admin = new Redis({ port: redis.port, password: ROOT_PASSWORD, retryStrategy: null })
    t.after(() => admin.disconnect())
    const codesOf = async (name: string, grants: readonly GrantSpec[], keys: string): Promise<unknown[]> => {
      await addUser(node, name, grants)
      await admin.call('ACL', 'SETUSER', name, '+@all', keys)
      await using db = await connect<typeof shop>(`holdfast://${name}:${name}-secret@127.0.0.1:${redis.port}`)
      const { procedures } = db
      const calls = [
        procedures.call('echo', 1),
        procedures.call('sendMail', 1),
        procedures.call('statement', 1),
      ]
      return Promise.all(
        calls.map((one) =>
          one.then(
            () => 'ok',
            ({ code }) => code,
          ),
        ),
      )
    }
    const all: GrantSpec = ['CollectionReadWrite', 'default', 'accounts']
    const cascade: GrantSpec = ['Delete', 'default', 'entries']
    const denied = 'permissionDenied'
    assert.deepEqual(await codesOf('reader', [['CollectionReadOnly', 'default', '*']], '~*'), [
      denied,
      denied,
      denied,
    ])
    assert.deepEqual(await codesOf('parent', [all], '~*'), [denied, denied, denied])
    assert.deepEqual(await codesOf('rows', [all, cascade], '~other'), ['ok', 'NOPERM', denied])
    assert.deepEqual(await codesOf('app', [['CollectionReadWrite', 'default', '*']], '~mail'), [
      'ok',
      'ok',
      'ok',
    ])

    await assert.rejects(root.procedures.call('sendMail', -1))
    const headers = { authorization: `Basic ${btoa(`root:${ROOT_PASSWORD}`)}` }
    const metrics = await (await fetch(`http://127.0.0.1:${http.port}/metrics`, { headers })).text()
    assert.match(metrics, /^holdfast_procedure_calls_total\{procedure="echo",outcome="success"\} 2$/m)
    assert.match(metrics, /^holdfast_procedure_calls_total\{procedure="sendMail",outcome="error"\} 1$/m)
    const top = await runHoldfast(t, ['top', '--data-dir', node.directory], {
      environment: { HOLDFAST_PASSWORD: ROOT_PASSWORD },
    })
    assert.match(top.out, /procedure accounts sendMail/)
  },
)

test(
  "a procedure uses the tables of its caller's database, and the renamed fields of each table",
  HANG,
  async (t) => {
    const procedures = join(await temporaryDirectory(t), 'module.mjs')
    await writeFile(
      procedures,
      `import { procedure } from 'holdfast/connect'
    const tables = { notes: { schema: { title: 'string?' } } }
    export const titleOf = procedure({ tables }, async (tx, id) => (await tx.table('notes').get([id]))[0].title)`,
    )
    const node = await startRbacNode(t, ['--procedures', procedures])
    const { redis } = await readEndpointsJson(node.directory)
    await succeeded(node.root.createDatabase({ db_name: 'other' }))
    const url = `holdfast://:${ROOT_PASSWORD}@127.0.0.1:${redis.port}`
    await using renamed = await connect(url)
    await using other = await connect(`${url}/other`)
    await (await renamed.tables.create('notes', { schema: { title: 'string?' } })).insert([
      { id: 1, title: 'kept' },
    ])
    await renamed.tables.renameField('notes', 'title', 'heading')
    await (await other.tables.create('notes', { schema: { heading: 'string' } })).insert([
      { id: 1, heading: 'unrelated' },
    ])
    for (let round = 0; round < 2; round++) {
      assert.equal(await other.procedures.call('titleOf', 1), null)
      assert.equal(await renamed.procedures.call('titleOf', 1), 'kept')
    }
    await renamed.tables.drop('notes')
    await (await renamed.tables.create('notes', { schema: { heading: 'string' } })).insert([
      { id: 1, heading: 'unrelated' },
    ])
    assert.equal(await renamed.procedures.call('titleOf', 1), null)
  },
)
