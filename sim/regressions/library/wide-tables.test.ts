/** The limit on a table's fields, and the table features that need cluster version 8. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runConnected } from './connect-scenario.ts'

const node = { heartbeatMs: 200, electionTimeoutMs: 1_000 }
const fieldsOf = <Value>(count: number, value: (at: number) => Value): Record<string, Value> =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => [`f${at}`, value(at)]))
/** `count` includes the ID. */
const tableOf = (count: number) => ({ schema: fieldsOf(count - 1, () => 'integer?' as const) })

test('every node serves a table of 512 fields, and refuses another field', () =>
  runConnected({ seed: 'wide', nodes: 3, node }, async ({ cluster, connect }) => {
    const db = await connect()
    await assert.rejects(db.tables.create('wide', tableOf(513)), {
      code: 'parameterInvalid',
      message: /has 513 fields; it can have 512/,
    })
    await db.tables.create('wide', { ...tableOf(511), unique: ['f300'] })
    await db.tables.addField('wide', 'f510', 'integer?')
    await assert.rejects(db.tables.addField('wide', 'f511', 'integer?'), /limit of 512 fields/)
    const wide = db.tables.get('wide')
    const row = { id: 1, ...fieldsOf(511, (at) => (at % 7 === 0 ? null : at)) }
    await wide.insert([row])
    await assert.rejects(wide.insert([{ id: 2, f300: 300 }]), { code: 'uniqueViolation' })
    await db.transaction((tx) => tx.table(wide).updateMany({ where: { f509: 509 } }, { f510: -1 }))
    await db.tables.rebuild('wide', tableOf(512))
    for (const { host } of cluster.nodes)
      assert.deepEqual(await (await connect(host)).tables.get('wide').get([1]), [{ ...row, f510: -1 }])
  }))
