/** The promises of docs/guide/transactions.md#atomic-commits about revisions, isolation and limits. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runConnected } from './connect-scenario.ts'

/** Each list of steps runs on a new key `k`. Every step is a write to it; `;` joins the commands of one step. */
const WRITES: readonly (readonly string[])[] = [
  [
    'SET k 1',
    'SET k 1',
    'INCRBY k 0',
    'APPEND k 0',
    'SETRANGE k 0 2',
    'SETBIT k 0 1',
    'EXPIRE k 900',
    'PERSIST k',
    'GETEX k EX 900',
  ],
  [
    'SET k 1',
    'DEL k;SET k 1',
    'RENAME k o;RENAME o k',
    'COPY k o;COPY o k REPLACE',
    'FLUSHDB;SET k 1',
    'FLUSHALL;SET k 1',
    'MSET k 1 o 2',
    'RENAME o k',
  ],
  [
    'HSET k a 1 b 2',
    'HSET k a 2',
    'HINCRBY k a 1',
    'HEXPIRE k 900 FIELDS 1 a',
    'HEXPIRE k 950 FIELDS 1 b',
    'HEXPIRE k 990 FIELDS 1 b',
    'HPERSIST k FIELDS 1 b',
    'HDEL k b',
  ],
  [
    'RPUSH k a b c',
    'LSET k 1 x',
    'LMOVE k k LEFT RIGHT',
    'LINSERT k BEFORE c y',
    'LREM k 1 y',
    'LTRIM k 0 1',
  ],
  ['SADD k a b c', 'SREM k a;SADD k a', 'SMOVE k o b', 'SUNIONSTORE k k o', 'SPOP k'],
  ['ZADD k 1 a 2 b', 'ZINCRBY k 1 a', 'GEOADD k 1 1 a', 'ZPOPMIN k'],
  [
    'XADD k 1 f a',
    'XADD k 2 f a',
    'XGROUP CREATE k g 0',
    'XREADGROUP GROUP g c STREAMS k >',
    'XCLAIM k g d 0 1',
    'XACK k g 1',
    'XDEL k 1',
    'XSETID k 9',
  ],
]

test('every write changes the revision of a key of any type, stored inline or in pages', () =>
  runConnected({ seed: 'revisions', nodes: 1 }, async ({ connect }) => {
    const db = await connect()
    const missed: string[] = []
    for (const member of ['a', 'a'.repeat(20_000)]) {
      for (const steps of WRITES) {
        await db.keys.delete('k', 'o')
        for (const step of steps) {
          const revision = await db.keys.revision('k')
          assert((await db.atomic().check('k', revision).commit()).ok, step)
          for (const command of step.split(';'))
            await db.keys.command(
              ...(command.split(' ').map((word) => (word === 'a' ? member : word)) as [string]),
            )
          if ((await db.atomic().check('k', revision).commit()).ok) missed.push(step)
        }
      }
    }
    assert.deepEqual(missed, [])
  }))

test('a worker on a lagging node sees the whole commit of its job, and a search sees no partial commit', () =>
  runConnected(
    {
      seed: 'isolation',
      nodes: 3,
      diskLatencyMs: (random, _operation, host) => (host === 'n3' ? 30 : 1) * random.next(),
    },
    async ({ connect }) => {
      const [writer, worker] = [await connect('n1'), await connect('n3')]
      const options = { dimension: 2, schema: { version: 'integer' } } as const
      const rows = await worker.tables.create('rows', options)
      const versions = async (): Promise<number[]> =>
        (await rows.search([1, 1])).map(({ row }) => row.version)
      const replace = (version: number) => {
        const commit = writer
          .atomic()
          .command('RPUSH', 'jobs', version)
          .deleteManyRows(rows, { filter: 'version >= 0' })
        for (const part of [0, 1])
          commit.upsertRows(rows, [{ id: 2 * version + part, vector: [1, part], version }])
        return commit.set('version', version).commit()
      }
      for (let version = 0; version < 12; version++) {
        const work = async (): Promise<void> => {
          await worker.keys.command('BLPOP', 'jobs', 0)
          assert.deepEqual(await Promise.all([worker.keys.get('version'), versions()]), [
            String(version),
            [version, version],
          ])
        }
        const watch = async (): Promise<void> => {
          for (
            let seen = await versions();
            seen.join() !== [version, version].join();
            seen = await versions()
          )
            assert.deepEqual(seen, version === 0 ? [] : [version - 1, version - 1])
        }
        await Promise.all([work(), watch(), replace(version)])
      }
    },
  ))

test('a commit does not block, and takes 1,024 row changes but no more', () =>
  runConnected({ seed: 'limits', nodes: 1 }, async ({ connect }) => {
    const db = await connect()
    const rows = await db.tables.create('rows', { dimension: 2 })
    const commit = db.atomic().command('BLPOP', 'empty', 0).command('INCR', 'commits')
    for (let id = 0; id < 1_024; id++) commit.upsertRows(rows, [{ id, vector: [1, id] }])
    assert.deepEqual(await commit.commit(), { ok: true, replies: [null, 1] })
    await assert.rejects(commit.deleteRows(rows, [0]).commit(), { code: 'parameterInvalid', message: /1024/ })
    assert.deepEqual([await rows.count(), await db.keys.get('commits')], [1_024, '1'])
  }))
