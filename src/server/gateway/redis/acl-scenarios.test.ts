/** Redis ACL on whole nodes in the simulated world: scripts through a follower, revocation, and escalation attempts. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../../../../sim/cluster/scenario.ts'
import {
  connectScenarioClient,
  leaderOf,
  type ScenarioClient,
} from '../../../../sim/cluster/scenario-client.ts'
import type { SimNode } from '../../../../sim/cluster/sim-node.ts'

const LOST = '(connection lost)'
const NO_KEY = 'NOPERM No permissions to access a key'

/** Connects the admin to the data group's leader. `login` connects to another node if there is one. */
async function begin(nodes: number, rules: string) {
  const scenario = await startScenario({ seed: 'acl', nodes })
  const leader = leaderOf(scenario)
  const gateway = scenario.cluster.nodes.find((node) => node !== leader) ?? leader
  const admin = await connectScenarioClient(scenario, leader)
  assert.equal(await admin.call(`ACL SETUSER app on >secret ${rules}`), 'OK')
  const login = async (node: SimNode = gateway): Promise<ScenarioClient> => {
    const client = await connectScenarioClient(scenario, node)
    assert.equal(await client.call('AUTH app secret', 'ACL WHOAMI'), 'app')
    return client
  }
  return { scenario, gateway, admin, login }
}

test("the leader applies the caller's rules to scripts, functions and transactions from any node", async () => {
  const { scenario, admin, login } = await begin(4, '~app:* +@all -del')
  const library = "#!lua name=lib\nredis.register_function('f',function(_,a)return(redis.call(unpack(a)))end)"
  await scenario.settle('load', admin.redis.call('FUNCTION', 'LOAD', library))
  const script = 'EVAL return(redis.call(unpack(ARGV))) 0'
  const startedMs = Number(((await admin.call('TIME')) as string[])[0]) * 1_000
  const once = (sequence: number): string => `HOLDFAST.ONCE ${'a'.repeat(32)} ${startedMs} ${sequence} 1`
  let sequence = 0
  for (const node of scenario.cluster.nodes) {
    const { call } = await login(node)
    assert.equal(await call(`${script} set app:a 1`), 'OK')
    for (const lines of [
      [`${script} set other 1`],
      ['FCALL f 0 set other 1'],
      ['SELECT 3', `${script} set other 1`],
      ['SELECT 0', 'MULTI', 'SET app:b 1', `${script} set other 1`, 'EXEC'],
      [`${once(++sequence)} ${script} set other 1`],
      ['MULTI', `${script} set other 1`, `${once(++sequence)} EXEC`],
    ])
      assert.match(String(await call(...lines)), /ACL failure in script: No permissions to access a key/)
    assert.match(
      String(await call(`${script} del app:a`)),
      /User app has no permissions to run the 'del' command/,
    )
    assert.equal(await call(`${once(++sequence)} SET other 1`), NO_KEY)
  }
  assert.deepEqual([await admin.call('EXISTS other'), await admin.call('SELECT 3', 'DBSIZE')], [0, 0])
  assert.match(String(await admin.call('ACL LOG')), /reason,key,context,lua,object,other,username,app/)
})

test('a revocation reaches idle, subscribed, blocked and queueing connections on another node', async () => {
  const { scenario, admin, login } = await begin(3, '~a ~b &one &two +@all')
  const [idle, kept, dropped, queueing] = [await login(), await login(), await login(), await login()]
  await kept.call('SUBSCRIBE one')
  await dropped.call('SUBSCRIBE two')
  await queueing.call('MULTI', 'SELECT 1', 'SET a 1', 'SET b 1')
  const [onA, onB] = [(await login()).send('BLPOP a 0'), (await login()).send('BLPOP b 0')]
  await scenario.cluster.run(100)

  await admin.call('ACL SETUSER app resetkeys ~a resetchannels &one -select')
  assert.equal(await scenario.settle('blocked on b', onB), NO_KEY)
  await admin.call('PUBLISH one 1', 'PUBLISH two 2')
  await scenario.cluster.run(100)
  assert.deepEqual([kept.messages, dropped.messages], [[['message', 'one', '1']], []])
  assert.equal(await dropped.call('PING'), LOST)
  assert.equal(await idle.call('GET b'), NO_KEY)
  assert.match(
    String(await queueing.call('EXEC')),
    /^NOPERM ACLs rules changed.*subcommand,OK,NOPERM .* keys$/,
  )
  assert.deepEqual(await admin.call('MGET a b'), ['1', null])

  await admin.call('ACL SETUSER app off')
  assert.equal(await scenario.settle('blocked on a', onA), LOST)
  assert.deepEqual([await idle.call('PING'), await kept.call('PING')], [LOST, LOST])
  await admin.call('ACL SETUSER app on')
  const again = await login()
  await admin.call('ACL DELUSER app')
  await scenario.cluster.run(100)
  assert.equal(await again.call('PING'), LOST)
})

test('rules cannot make a user an admin, and secrets appear in no reply', async () => {
  const { admin, login } = await begin(1, '~* &* +@all')
  await admin.call('CONFIG SET slowlog-log-slower-than 0', 'CONFIG SET requirepass secret-of-root')
  const { call } = await login()
  for (const line of [
    'ACL SETUSER app role:admin',
    'ACL DELUSER app',
    'CONFIG SET timeout 0 RequirePass mine',
  ])
    assert.match(String(await call(line)), /^NOPERM .*: it requires the admin role$/)
  assert.match(String(await call('MULTI', 'CONFIG SET requirepass mine', 'EXEC')), /^NOPERM/)
  assert.equal(await call('CONFIG SET timeout 0'), 'OK')
  const replies = [
    await admin.call('ACL SETUSER app >secret-2 <secret-3'),
    await admin.call('ACL SETUSER app (+get >secret-4 ~a)'),
    await call('AUTH app secret-5'),
    await call('AUTH secret-8 app'),
    await call('HELLO 2 AUTH app secret-6'),
    await call('ACL DRYRUN app auth secret-7'),
  ]
  for (const line of [
    'CONFIG GET *',
    'CONFIG GET REQUIREPASS',
    'SLOWLOG GET 100',
    'ACL LOG',
    'ACL LIST',
    'ACL GETUSER app',
  ])
    replies.push(await call(line))
  assert.doesNotMatch(String(replies), /secret|[\da-f]{32}/)

  await admin.call('ACL SETUSER app role:admin')
  assert.deepEqual(await call('CONFIG GET requirepass'), ['requirepass', 'secret-of-root'])
  assert.deepEqual([await call('ACL DELUSER app'), await call('PING')], [1, LOST])
})

test('a node partitioned from the control group stops serving stored users until it reconnects', async () => {
  const { scenario, gateway, login } = await begin(3, '~* &* +@all')
  const { cluster } = scenario
  const [reader, subscriber] = [await login(), await login()]
  await reader.call('READONLY', 'SET k 1')
  await subscriber.call('SUBSCRIBE news')
  const blocked = (await login()).send('BLPOP q 0')
  await cluster.run(100)
  cluster.network.partition([
    [gateway.host],
    cluster.nodes.filter((node) => node !== gateway).map(({ host }) => host),
  ])
  await cluster.run(30_000)
  assert.match(String(await scenario.settle('blocked', blocked)), /^(TRYAGAIN|CLUSTERDOWN)/)
  assert.match(String(await reader.call('GET k')), /^TRYAGAIN .*users/)
  assert.equal(await subscriber.call('PING'), LOST)
  cluster.network.heal()
  await cluster.run(5_000)
  assert.equal(await reader.call('GET k'), '1')
})
