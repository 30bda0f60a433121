/** Redis ACL on a real node: against redis-server, and with real clients. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { after, before, describe, test } from 'node:test'
import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { createSimRandom } from '../../../sim/world/random.ts'
import { PRIVILEGES } from '../../../src/redis/acl/command-privileges.ts'
import { REDIS_COMMANDS } from '../../../src/redis/redis-commands.ts'
import { CONVERSATION, randomCalls, randomRules } from './acl-cases.ts'
import { type RunningNodes, startNodes } from './node-endpoint.ts'
import { type Endpoint, type RunningServer, redisServerMissing, startRedisServer } from './redis-server.ts'
import { connectRespClient, type RespClient } from './resp-client.ts'
import type { WireReply } from './resp-reply.ts'

/**
 * The number of random rule sets. For a longer run: ACL_RULE_SETS=2000 node --test
 * test/compatibility/differential/acl.test.ts
 */
const RULE_SETS = Number(process.env['ACL_RULE_SETS'] ?? 30)
/** The commands that Redis has too, and that rules can allow. */
const COMMON = REDIS_COMMANDS.entries
  .flatMap(({ info, subcommands }) => (subcommands.length === 0 ? [info] : subcommands))
  .filter(({ name }) => !name.startsWith('holdfast.') && PRIVILEGES.get(name)?.kind !== 'adminRole')
  // Only a Redis sentinel has SENTINEL, and our MONITOR also requires access to all keys.
  .filter(({ name, docs }) => !/^(sentinel|monitor)/.test(name) && Number.parseFloat(docs.since) <= 7.2)

const membersOf = (reply: WireReply): readonly WireReply[] =>
  'members' in reply ? reply.members : assert.fail()
const textsOf = (reply: WireReply): string[] =>
  membersOf(reply).map((each) => ('text' in each ? String(each.text) : ''))

describe('ACL', { skip: redisServerMissing() ?? false }, () => {
  let reference: RunningServer
  let node: RunningNodes
  let endpoint: Endpoint
  let theirs: RespClient
  let ours: RespClient
  const both = (...call: readonly string[]): Promise<[WireReply, WireReply]> =>
    Promise.all([ours.call(...call), theirs.call(...call)])
  const compare = async (...call: readonly string[]): Promise<void> => {
    const [found, expected] = await both(...call)
    assert.deepEqual({ call, reply: found }, { call, reply: expected })
  }

  before(async () => {
    ;[reference, node] = await Promise.all([startRedisServer(), startNodes(1)])
    endpoint = node.endpoints[0] as Endpoint
    ;[theirs, ours] = await Promise.all([connectRespClient(reference.endpoint), connectRespClient(endpoint)])
  })
  after(async () => {
    theirs?.close()
    ours?.close()
    await reference?.stop()
    await node?.stop()
  })

  test('a fixed command sequence produces the same replies and ACL LOG as on redis-server', async () => {
    for (const call of CONVERSATION) await compare(...call)
    const logs = await both('acl', 'log', '100')
    // Compare only the first fields of each entry; the rest are times and addresses. Redis logs the name of an unknown user,
    // whereas Holdfast masks it.
    const [found, expected] = logs.map((log) =>
      membersOf(log).map((entry) => textsOf(entry).slice(0, 10).join(' ')),
    )
    assert.deepEqual(
      found,
      expected?.map((entry) => entry.replace('nobody', '(unknown user)')),
    )
    const [fields, expectedFields] = logs.map((log) =>
      membersOf(log).map((entry) => textsOf(entry)[13]?.replaceAll(/=\S*/g, '')),
    )
    assert.deepEqual(fields, expectedFields, 'the fields of client-info')
  })

  test('ACL GENPASS returns a different password each time, with the same length as in Redis', async () => {
    const lengthOf = (reply: WireReply): number => JSON.stringify(reply).length
    for (const bits of [[], ['5'], ['4096']]) {
      const [found, expected] = await both('acl', 'genpass', ...bits)
      assert.equal(lengthOf(found), lengthOf(expected))
    }
    assert.notDeepEqual(await ours.call('acl', 'genpass'), await ours.call('acl', 'genpass'))
  })

  test('ACL CAT lists the same commands', async () => {
    const names = new Set(COMMON.map(({ name }) => name))
    for (const category of textsOf(await ours.call('acl', 'cat'))) {
      const lists = await both('acl', 'cat', category)
      const [found, expected] = lists.map((list) => textsOf(list).filter((name) => names.has(name)))
      assert.deepEqual(found?.sort(), expected?.sort(), category)
    }
  })

  test(`${RULE_SETS} random rule sets are listed as in Redis, and allow and deny the same commands`, async (t) => {
    const random = createSimRandom('acl')
    await both('hello', '3')
    const outcomes = new Map<string, number>()
    for (let round = 0; round < RULE_SETS; round++) {
      await compare('acl', 'setuser', 'random', ...randomRules(random))
      await compare('acl', 'getuser', 'random')
      const calls = randomCalls(random, COMMON).map((call) => ['acl', 'dryrun', 'random', ...call])
      const [found, expected] = await Promise.all([ours.pipeline(calls), theirs.pipeline(calls)])
      const lines = await both('acl', 'list')
      const [line, expectedLine] = lines.map((list) =>
        textsOf(list).find((text) => text.startsWith('user random')),
      )
      assert.equal(line, expectedLine)
      for (const [at, reply] of expected.entries()) {
        assert.deepEqual(
          found[at],
          reply,
          `${calls[at]?.join(' ')} for ${line}: ${JSON.stringify([found[at], reply])}`,
        )
        const outcome = 'text' in reply ? (reply.text?.split(' ').at(-1) ?? '') : ''
        outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1)
      }
    }
    t.diagnostic(JSON.stringify([...outcomes]))
    assert.deepEqual([...outcomes.keys()].sort(), ['OK', 'channel', 'command', 'key'])
  })

  test('redis-cli, ioredis and node-redis log in with a user name', async () => {
    await ours.call(
      'acl',
      'setuser',
      'app',
      'on',
      '>secret',
      '~app:*',
      '+@read',
      '+@write',
      '+@connection',
      '+info',
    )
    await ours.call('config', 'set', 'requirepass', 'for-admins')
    const cli = (password: string, ...words: readonly string[]): string => {
      const env = { ...process.env, REDISCLI_AUTH: password }
      const options = { env, encoding: 'utf8', timeout: 60_000 } as const
      const result = spawnSync('redis-cli', ['-p', String(endpoint.port), '--user', 'app', ...words], options)
      assert.ifError(result.error)
      return result.stdout + result.stderr
    }
    assert.equal(cli('secret', 'INCR', 'app:n'), '1\n')
    assert.match(cli('secret', '-3', 'INCR', 'n'), /^NOPERM No permissions to access a key/)
    assert.match(cli('wrong', 'INCR', 'app:n'), /NOAUTH.*WRONGPASS/s)

    const ioredis = new Redis({ ...endpoint, username: 'app', password: 'secret' })
    try {
      assert.equal(await ioredis.incr('app:n'), 2)
      await assert.rejects(ioredis.get('n'), /NOPERM/)
      assert.match(await ioredis.client('INFO'), / user=app /)
      const closed = new Promise((resolve) => ioredis.once('close', resolve))
      assert.deepEqual(await ours.call('client', 'kill', 'user', 'app'), { type: ':', text: '1' })
      await closed
      assert.equal(await ioredis.incr('app:n'), 3)
    } finally {
      ioredis.disconnect()
    }

    for (const RESP of [2, 3] as const) {
      const socket = { ...endpoint, reconnectStrategy: false } as const
      const client = await createClient({ socket, RESP, username: 'app', password: 'secret' }).connect()
      try {
        assert.equal(await client.incr('app:n'), RESP + 2)
        await assert.rejects(
          client.aclWhoAmI(),
          /NOPERM User app has no permissions to run the 'acl\|whoami' command/,
        )
      } finally {
        client.destroy()
      }
      const unauthenticated = createClient({ socket, RESP, username: 'app', password: 'wrong' }).on(
        'error',
        () => {},
      )
      await assert.rejects(unauthenticated.connect(), /WRONGPASS/)
    }
  })
})
