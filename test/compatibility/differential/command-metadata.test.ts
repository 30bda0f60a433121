/** The metadata of every command that Redis also has must match that of Redis, because clients route by it. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { createClient } from 'redis'
import { categoriesOf } from '../../../src/redis/acl/categories.ts'
import { REDIS_COMMANDS } from '../../../src/redis/redis-commands.ts'
import { redisServerMissing, startRedisServer } from './redis-server.ts'

/** Commands that only Holdfast has. */
const UNKNOWN_TO_REFERENCE = new Set(['resume', 'scrub'])
/** Every node serves every shard channel, so these declare no key to route by. */
const WITHOUT_KEYS = new Set(['spublish', 'ssubscribe', 'sunsubscribe'])

type Row = readonly [
  name: string,
  arity: number,
  flags: string[],
  first: number,
  last: number,
  step: number,
  categories: string[],
]

describe('command metadata', { skip: redisServerMissing() ?? redisServerMissing('8') ?? false }, () => {
  for (const release of ['7.2', '8'] as const)
    test(`arity, flags, key positions and categories are those of redis-server ${release}`, async (t) => {
      const server = await startRedisServer([], release)
      t.after(() => server.stop())
      const client = createClient({ socket: server.endpoint, RESP: 2 })
      await client.connect()
      try {
        const infos = REDIS_COMMANDS.entries.flatMap((entry) => [entry.info, ...entry.subcommands])
        const isKnown = (name: string): boolean =>
          !UNKNOWN_TO_REFERENCE.has(name) && !/^(holdfast\.|sentinel)/.test(name)
        const known = infos.filter(
          (info) => isKnown(info.name) && Number.parseFloat(info.docs.since) > 7.2 === (release === '8'),
        )
        const rows = (await client.sendCommand([
          'COMMAND',
          'INFO',
          ...known.map((info) => info.name),
        ])) as unknown as (Row | null)[]
        for (const [index, info] of known.entries()) {
          const row = rows[index]
          assert.ok(row, `${info.name}: redis-server does not know it`)
          const none = WITHOUT_KEYS.has(info.name) ? { first: row[3], last: row[4], step: row[5] } : null
          const keys = info.keys ?? none ?? { first: 0, last: 0, step: 0 }
          assert.deepEqual(
            {
              name: info.name,
              arity: info.arity,
              // Ignore `no_multi` on pub/sub commands: Holdfast does not queue them in a transaction, because subscriptions
              // belong to the connection.
              flags: info.flags
                .filter((flag) => flag !== 'no_multi' || !info.flags.includes('pubsub'))
                .sort(),
              ...keys,
              categories: categoriesOf(info),
            },
            {
              name: row[0],
              arity: row[1],
              flags: row[2].filter((flag) => flag !== 'movablekeys').sort(),
              first: row[3],
              last: row[4],
              step: row[5],
              categories: [...row[6]].sort(),
            },
          )
        }
      } finally {
        client.destroy()
      }
    })
})
