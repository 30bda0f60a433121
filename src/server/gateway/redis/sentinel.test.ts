import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../../../../sim/cluster/scenario.ts'
import { connectScenarioClient, leaderOf } from '../../../../sim/cluster/scenario-client.ts'
import { REDIS_PORT, type SimNode } from '../../../../sim/cluster/sim-node.ts'

test('sentinels report the leader, announce a new leader, and return an error without a majority', async () => {
  const scenario = await startScenario({ seed: 'sentinel', nodes: 3, node: { sentinelName: 'main' } })
  const old = leaderOf(scenario)
  const [sentinel, third] = scenario.cluster.nodes.filter((node) => node !== old) as [SimNode, SimNode]
  const connect = () => connectScenarioClient(scenario, sentinel)
  const [client, listener, application] = [await connect(), await connect(), await connect()]
  const ask = () => client.call('SENTINEL GET-MASTER-ADDR-BY-NAME main')
  assert.deepEqual(await ask(), [old.host, String(REDIS_PORT)])
  assert.equal(await client.call('SENTINEL GET-MASTER-ADDR-BY-NAME mymaster'), null)
  assert.equal(await client.call('SENTINEL MASTER mymaster'), 'ERR No such master with that name')
  assert.deepEqual(await client.call('ROLE'), ['master', 0, []])
  await listener.call('SUBSCRIBE +switch-master', 'PSUBSCRIBE [-+]sdown')
  await application.call('PSUBSCRIBE *')

  old.crash('reset', false)
  await scenario.cluster.run(3_000)
  const [from, to] = [old, leaderOf(scenario)].map(({ host }) => `${host} ${REDIS_PORT}`)
  assert.deepEqual(await ask(), to?.split(' '))
  assert.deepEqual(listener.messages, [
    ['message', '+switch-master', `main ${from} ${to}`],
    ['pmessage', '[-+]sdown', '+sdown', `slave ${old.host}:${REDIS_PORT} ${from} @ main ${to}`],
  ])
  assert.deepEqual(application.messages, [])
  const replicas = (await client.call('SENTINEL REPLICAS main')) as string[][]
  const flags = replicas.map((fields) => fields[fields.indexOf('flags') + 1])
  assert.deepEqual(new Set(flags), new Set(['s_down,slave,disconnected', 'slave']))

  third.crash('reset', false)
  await scenario.cluster.run(1_000)
  assert.match((await ask()) as string, /^MASTERDOWN /)
  assert(((await client.call('SENTINEL MASTERS')) as string[][])[0]?.includes('s_down,master,disconnected'))
})

test('a standalone node reports no cluster', async () => {
  const scenario = await startScenario({ seed: 'standalone', nodes: 1, node: { redisMode: 'standalone' } })
  const { call } = await connectScenarioClient(scenario, leaderOf(scenario))
  assert.match((await call('INFO')) as string, /redis_mode:standalone\r[\s\S]*cluster_enabled:0\r/)
  assert(((await call('HELLO')) as string[]).includes('standalone'))
  for (const subcommand of ['SLOTS', 'SHARDS', 'INFO', 'KEYSLOT k', 'COUNTKEYSINSLOT 1'])
    assert.equal(await call(`CLUSTER ${subcommand}`), 'ERR This instance has cluster support disabled')
})

test('PUBLISH refuses only the messages that would redirect a Sentinel client', async () => {
  const scenario = await startScenario({ seed: 'forged', nodes: 2, node: { sentinelName: 'main' } })
  const [first, second] = scenario.cluster.nodes as [SimNode, SimNode]
  const [client, listener] = [
    await connectScenarioClient(scenario, first),
    await connectScenarioClient(scenario, second),
  ]
  await listener.call('SUBSCRIBE +switch-master', 'SUBSCRIBE +sentinel', 'SUBSCRIBE +reboot')
  for (const [channel, payload, isForged] of [
    ['+switch-master', 'main old 1 new 2', true],
    ['+reboot', 'master main new 2', true],
    ['+sentinel', 'sentinel id new 2 @ main old 1', true],
    ['+sentinel', 'sentinel id new 2', true],
    ['+switch-master', 'main2 old 1 new 2', false],
    ['+reboot', 'now', false],
    ['+sentinel', 'sentinel id new 2 @ other old 1', false],
  ] as const) {
    const words = ['PUBLISH', channel, payload]
    const requests = [
      words,
      ['MULTI'],
      words,
      ['EXEC'],
      ['EVAL', 'return redis.pcall(unpack(ARGV))', '0', ...words],
    ]
    const [plain, , , exec, script] = await scenario.settle(
      'the replies',
      Promise.all(requests.map((args) => client.redis.call(...args))),
    )
    for (const reply of [plain, exec?.kind === 'array' ? exec.items[0] : exec, script]) {
      if (isForged) assert.match(JSON.stringify(reply), /ERR this message would redirect/, payload)
      else assert.deepEqual(reply, { kind: 'integer', value: 1 }, payload)
    }
    await scenario.cluster.run(100)
    assert.deepEqual(listener.messages.splice(0), Array(isForged ? 0 : 3).fill(['message', channel, payload]))
  }
})

test('a restricted user can discover the master, and no client can order a failover', async () => {
  const scenario = await startScenario({ seed: 'restricted', nodes: 1, node: { password: 'node-secret' } })
  const { host } = leaderOf(scenario)
  const { call } = await connectScenarioClient(scenario, leaderOf(scenario))
  const ask = 'SENTINEL GET-MASTER-ADDR-BY-NAME mymaster'
  assert.match((await call(ask)) as string, /^NOAUTH/)
  await call('AUTH node-secret')
  for (const order of ['FAILOVER mymaster', 'SET mymaster quorum 1', 'MONITOR other n9 6379 1'])
    assert.match((await call(`SENTINEL ${order}`)) as string, /^ERR unknown subcommand/)
  assert.equal(await call('ACL SETUSER app on nopass +sentinel +role +info +subscribe &+switch-master'), 'OK')
  assert.equal(await call('AUTH app any'), 'OK')
  assert.deepEqual(await call(ask), [host, String(REDIS_PORT)])
  assert.deepEqual([await call('SENTINEL SENTINELS mymaster'), await call('ROLE')], [[], ['master', 0, []]])
  assert.match((await call('INFO')) as string, /role:master/)
  assert.match((await call('GET k')) as string, /^NOPERM/)
  assert.deepEqual(await call('SUBSCRIBE +switch-master'), ['subscribe', '+switch-master', 1])
})
