/** The Lua runtime's limits and caches. test/compatibility/differential/scripts.test.ts compares its behavior with Redis'. */
import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import type { LuaJob, LuaOutcome, LuaValue } from '../../env/lua.ts'
import { NodeLua } from './node-lua.ts'

const lua = new NodeLua()
after(() => lua.close())

let scripts = 0
const log = (): void => {}

function jobOf(source: string, args: readonly string[] = [], sha = `s${++scripts}`): LuaJob {
  return { kind: 'eval', code: { sha, source }, keys: [], args, seed: 1 }
}

function run(source: string, ...args: string[]): LuaOutcome {
  return lua.run(jobOf(source, args), { call: (sent) => sent, log })
}

function replying(reply: LuaValue): LuaOutcome {
  return { kind: 'reply', reply }
}

test('all 256 byte values round-trip between Lua and the host', () => {
  const bytes = String.fromCharCode(...Array.from({ length: 256 }, (_, byte) => byte))
  assert.deepEqual(run('return redis.call(ARGV[1])', bytes), replying([bytes]))
})

test('numbers keep 64-bit behavior', () => {
  const source = `return {redis.call(1798359601828 * 4096 + 1, 0.1, -2^40), string.format('%d %x', 1798359601828, 2^40),
    tonumber('1ffffffff', 16), (struct.unpack('>I8', struct.pack('>I8', 2^50 + 1)))}`
  const sent = ['7366080929087489', '0.1', '-1099511627776']
  assert.deepEqual(run(source), replying([sent, '1798359601828 10000000000', 0x1_ffff_ffff, 2 ** 50 + 1]))
})

test('scripts see the version that INFO reports', () => {
  assert.deepEqual(
    run('return {redis.REDIS_VERSION, redis.REDIS_VERSION_NUM}'),
    replying(['7.2.11', 0x07020b]),
  )
})

test('a reply that is nested too deeply aborts the script', () => {
  const nest = 'local reply = 1 for level = 1, ARGV[1] do reply = {reply} end return reply'
  assert.equal(
    JSON.stringify(run(nest, '24')),
    `{"kind":"reply","reply":${'['.repeat(24)}1${']'.repeat(24)}}`,
  )
  const aborted = { kind: 'crashed', reason: 'the reply is nested deeper than 24 levels' }
  assert.deepEqual(run(nest, '25'), aborted)
  assert.deepEqual(run('local cycle = {} cycle.map = {cycle} return cycle'), aborted)
})

test('a script is compiled once', () => {
  const host = { call: () => null, log }
  assert.deepEqual(lua.run(jobOf('return 1', [], 'same'), host), replying(1))
  assert.deepEqual(lua.run(jobOf('return 2', [], 'same'), host), replying(1))
})

for (const [name, source] of Object.entries({
  'a loop': 'while true do end',
  'a loop around pcall': 'while true do pcall(function() while true do end end) end',
  'a loop in a coroutine': 'coroutine.wrap(function() while true do end end)()',
  'a loop in an error handler': 'xpcall(error, function() while true do end end)',
  'a backtracking pattern': "return string.find(string.rep('a', 60), string.rep('a*', 20) .. 'b')",
  'repeated large copies': "local s = 'x' while true do s = s .. s end",
})) {
  test(`${name} is stopped, and the next script runs`, () => {
    assert.deepEqual(run(source), { kind: 'stopped' })
    assert.deepEqual(run('return 7'), replying(7))
  })
}

test('a script cannot catch an interruption', () => {
  let calls = 0
  const call = (): undefined => void calls++
  const source = "pcall(redis.call, 'a') coroutine.resume(coroutine.create(redis.pcall), 'b') return 1"
  assert.deepEqual(lua.run(jobOf(source), { call, log }), { kind: 'stopped' })
  assert.equal(calls, 1)
})

test('a script cannot change what later scripts see', () => {
  for (const source of [
    'x = 1',
    'redis.call = 1',
    'string.format = 1',
    'getmetatable(_G).__call = 1',
    "_G('eval')",
  ])
    assert.match(JSON.stringify(run(source)), /readonly table|attempt to call a table/)
})

test('library settings last only until the script ends', () => {
  const probe = "return {cjson.encode({1 / 3, {[1] = 1, [5] = 2}}), collectgarbage('setpause', 200)}"
  const settings =
    "cjson.encode_number_precision(3) cjson.encode_sparse_array(true, 1, 1) collectgarbage('setpause', 900)"
  assert.deepEqual(run(`${settings} ${probe}`), replying(['[0.333,{"1":1,"5":2}]', 900]))
  assert.deepEqual(run(probe), replying(['[0.33333333333333,[1,null,null,null,2]]', 200]))
})

const echo = { call: async (sent: string[]) => sent, log }
const finish = (source: string): Promise<LuaOutcome> => lua.runInBackground(jobOf(source), echo).outcome

test('a background job computes and calls the host', async () => {
  const sum = "local sum = 0 for n = 1, 3e6 do sum = sum + n end return redis.call('sum', sum)"
  assert.deepEqual(run(sum), { kind: 'stopped' })
  assert.deepEqual(await finish(sum), replying(['sum', '4500001500000']))
  const nested = `local ok, reason = pcall(function() error(redis.call('a')[1], 0) end)
      return {reason, coroutine.wrap(function() return redis.call('b') end)(),
        (string.gsub('c', '.', function(c) return redis.call(c)[1] end))}`
  assert.deepEqual(await finish(nested), replying(['a', ['b'], 'c']))
})

test('a background job survives the exhaustion of memory and stack', async () => {
  assert.deepEqual(await finish("pcall(function() local s = 'x' while true do s = s .. s end end)"), {
    kind: 'crashed',
    reason: 'not enough memory',
  })
  const recursion = 'local function f() return assert(pcall(f)) end return f()'
  assert.match(JSON.stringify(await finish(recursion)), /stack/)
  assert.deepEqual(await finish('return 1'), replying(1))
})

test('a background job lets the event loop run, and can be stopped', async () => {
  for (const loop of ['', "redis.call('again')", "redis.sha1hex('x')", 'pcall(error)']) {
    const call = (): null => {
      timer ??= setImmediate(() => endless.stop())
      return null
    }
    let timer: NodeJS.Immediate | undefined
    const endless = lua.runInBackground(jobOf(`redis.call('started') while true do ${loop} end`), {
      call,
      log,
    })
    assert.deepEqual(await endless.outcome, { kind: 'stopped' })
  }
})

test("a background job fails with the host's exception", async () => {
  const call = (): never => assert.fail('host bug')
  await assert.rejects(
    lua.runInBackground(jobOf("pcall(redis.call, 'x')"), { call, log }).outcome,
    /host bug/,
  )
})

test('hashing uses fuel', () => {
  const source = 'for turn = 1, ARGV[2] do redis.sha1hex(ARGV[1]) end return 1'
  assert.deepEqual(run(source, 'x'.repeat(100_000), '2'), replying(1))
  assert.deepEqual(run(source, 'x'.repeat(100_000), '100'), { kind: 'stopped' })
})

test('an error text loses only its trailing line breaks', () => {
  // A quadratic search would need minutes for this length.
  const length = 500_000
  const text = `${' '.repeat(length)}x`
  assert.deepEqual(
    run('return {err = ARGV[1]}', `${'\n'.repeat(length)}x\r\n`),
    replying({ kind: 'error', text }),
  )
})

test('the host receives at most 100 log lines, each truncated to 16 KiB', () => {
  const lengths: number[] = []
  const job = jobOf('for line = 1, 150 do redis.log(1, ARGV[1]) end', ['x'.repeat(17_000)])
  assert.deepEqual(
    lua.run(job, { call: () => null, log: (_, text) => lengths.push(text.length) }),
    replying(null),
  )
  assert.deepEqual(lengths, new Array(100).fill(16_384))
})

test('a background job is not charged for what its thread does meanwhile', async (t) => {
  let usedUs = 0
  t.mock.method(process, 'threadCpuUsage', (since?: NodeJS.CpuUsage) => ({
    user: usedUs - (since?.user ?? 0),
    system: 0,
  }))
  const otherWork = setInterval(() => {
    usedUs += 1_000_000
  }, 1)
  t.after(() => clearInterval(otherWork))
  const call = (): Promise<LuaValue> => {
    usedUs += 7_000
    return new Promise((resolve) => setTimeout(resolve, 2, 1))
  }
  const job = lua.runInBackground(jobOf("redis.call('a') for i = 1, 1e6 do end return redis.call('b')"), {
    call,
    log,
  })
  assert.deepEqual(await job.outcome, replying(1))
  assert.equal(job.cpuMs?.(), 14)
})
