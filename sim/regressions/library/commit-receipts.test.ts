/** A commit without keys applies once if its reply is lost and a name moves (docs/internals/design/tables/table-names.md#retried-writes). */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Collections } from '../../../src/api/api.ts'
import { increment } from '../../../src/api/increment.ts'
import { ServiceClient } from '../../../src/api/operations/service-client.ts'
import { runConnected } from './connect-scenario.ts'

type Case = {
  /** The commit increments row 1 under each name, except the `unmatched` one. `first` and `second` are aliases of `a` and `b`. */
  readonly names: readonly [string, string]
  readonly unmatched?: string
  readonly move: (tables: Collections) => Promise<unknown>
  readonly counters: Readonly<Record<string, number>>
}

const ALIASES = ['first', 'second'] as const
const CASES: Readonly<Record<string, Case>> = {
  'its second table is renamed': {
    names: ['a', 'b'],
    move: (all) => all.rename('b', 'd'),
    counters: { a: 1, d: 1 },
  },
  'a table that it only read is renamed': {
    names: ['a', 'b'],
    unmatched: 'b',
    move: (all) => all.rename('b', 'd'),
    counters: { a: 1, d: 0 },
  },
  'its first alias moves': {
    names: ALIASES,
    move: (all) => all.setAlias('first', 'c'),
    counters: { a: 1, b: 1, c: 0 },
  },
  'its first alias, which it only read, moves': {
    names: ALIASES,
    unmatched: 'first',
    move: (all) => all.setAlias('first', 'c'),
    counters: { a: 0, b: 1, c: 0 },
  },
  'its second alias moves': {
    names: ALIASES,
    move: (all) => all.setAlias('second', 'c'),
    counters: { a: 1, b: 1, c: 0 },
  },
  // A drop deletes the table's receipts with its rows, but the second table still has one.
  'its first table is replaced and dropped': {
    names: ALIASES,
    move: (all) => all.setAlias('first', 'c').then(() => all.drop('a')),
    counters: { b: 1, c: 0 },
  },
}

for (const [title, { names, unmatched, move, counters }] of Object.entries(CASES))
  test(`a commit whose reply is lost applies once if ${title}`, ({ mock }) =>
    runConnected({ seed: title, nodes: 1 }, async ({ connect, loseNextReply }) => {
      const [db, { tables }] = [await connect(), await connect()]
      for (const name of ['a', 'b', 'c'])
        await (await tables.create(name, { schema: { n: 'integer', name: 'string' } })).insert([
          { id: 1, n: 0, name },
        ])
      await tables.setAlias('first', 'a')
      await tables.setAlias('second', 'b')
      // oxlint-disable-next-line typescript/unbound-method -- it is applied to the client
      const { commit: send } = ServiceClient.prototype
      const attempts = mock.method(ServiceClient.prototype, 'commit').mock
      attempts.mockImplementationOnce(async function (this: ServiceClient, ...args) {
        const result = await send.apply(this, args)
        await move(tables)
        loseNextReply()
        return result
      })
      const commit = db.atomic()
      for (const name of names)
        if (name === unmatched) commit.updateManyRows(name, { where: { name: 'c' } }, { n: increment(1) })
        else commit.updateRows(name, [1], { n: increment(1) })
      const result = await commit.commit()
      assert.deepEqual(
        [result.ok && result.updated, attempts.callCount()],
        [names.map((name) => Number(name !== unmatched)), 2],
      )
      for (const [name, n] of Object.entries(counters))
        assert.deepEqual(await tables.get(name).get([1], { fields: ['n'] }), [{ id: 1, n }], name)
    }))

test('a write whose reply is lost reports its result, although its signal has aborted since', ({ mock }) =>
  runConnected({ seed: 'aborted in doubt', nodes: 1 }, async ({ connect, loseNextReply }) => {
    const rows = await (await connect()).tables.create('a', { schema: { n: 'integer' } })
    await rows.insert([{ id: 1, n: 0 }])
    const controller = new AbortController()
    // oxlint-disable-next-line typescript/unbound-method -- it is applied to the client
    const { commit: send } = ServiceClient.prototype
    const attempts = mock.method(ServiceClient.prototype, 'commit').mock
    attempts.mockImplementationOnce(function (this: ServiceClient, ...args) {
      controller.abort()
      loseNextReply()
      return send.apply(this, args)
    })
    assert.equal(await rows.update([1], { n: increment(1) }, { signal: controller.signal }), 1)
    assert.equal(attempts.callCount(), 2)
    assert.deepEqual(await rows.get([1]), [{ id: 1, n: 1 }])
  }))
