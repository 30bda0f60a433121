/** The failover logic on a virtual clock, with scripted hosts. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ManualClock } from '../../test/support/replica-helpers.ts'
import type { HealthReport } from '../base/health-report.ts'
import type { Request, Verdict } from './call.ts'
import { Failover } from './failover.ts'
import { type FailoverPolicy, parseHosts, resolvePolicy } from './policy.ts'

type Host = {
  readonly name: string
  latencyMs: number
  verdict: Verdict
  probe(): Promise<HealthReport | null>
}
type Result = { readonly value?: unknown; readonly code?: string; readonly tookMs: number }

/** Hosts a, b, c answer after 1 ms. The first call starts at a. */
function makeRig(policy: Partial<FailoverPolicy> = {}, random = 0, names = 'abc') {
  const clock = new ManualClock()
  const attempts: string[] = []
  const events: string[] = []
  const reply = ({ name, latencyMs, verdict }: Host): Promise<string> =>
    new Promise((resolve, reject) => {
      clock.setTimer(latencyMs, () => (verdict === 'answered' ? resolve(name) : reject(new Error(verdict))))
    })
  const hosts = names.split('').map((name) => {
    const host: Host = { name, latencyMs: 1, verdict: 'answered', probe: () => reply(host).then(() => null) }
    return host
  })
  const failover = new Failover({
    hosts,
    policy: resolvePolicy({ hosts: [], ...policy }, []),
    clock,
    random: () => random,
    emit: (name, { host }) => events.push(`${name} ${host}@${clock.monotonic}`),
  })
  const advance = async (ms: number): Promise<void> => {
    for (let passed = 0; passed < ms; passed++) {
      clock.monotonic += 1
      while (clock.runTimer()) for (let turn = 0; turn < 8; turn++) await Promise.resolve()
    }
  }
  const call = async (kind: Request<Host, string>['kind']): Promise<Result> => {
    const startedMs = clock.monotonic
    const outcome: Omit<Result, 'tookMs'>[] = []
    const send = (host: Host): Promise<string> => {
      attempts.push(`${host.name}@${clock.monotonic}`)
      return reply(host)
    }
    const classify = (result: PromiseSettledResult<string>): Verdict =>
      result.status === 'fulfilled' ? 'answered' : ((result.reason as Error).message as Verdict)
    failover.run({ operation: 'op', kind, send, classify }).then(
      (value) => outcome.push({ value }),
      (error: Error & { code?: string }) => outcome.push({ code: error.code ?? error.message }),
    )
    while (outcome.length === 0) await advance(1)
    return { ...outcome[0], tookMs: clock.monotonic - startedMs }
  }
  const set = (which: string, change: Partial<Host>): void => {
    for (const host of hosts) if (which.includes(host.name)) Object.assign(host, change)
  }
  const named = (name: string): string[] => events.filter((event) => event.startsWith(name))
  return { clock, failover, attempts, named, advance, call, set }
}

const NEVER = Number.POSITIVE_INFINITY

test('backoff doubles up to its cap, is scaled by the jitter, and ends at the deadline', async () => {
  for (const [random, times] of [
    [0.5, [0, 11, 32, 73, 124, 175]],
    [0.9, [0, 19, 56, 129]],
  ] as const) {
    const rig = makeRig({ backoffMaxMs: 100, deadlineMs: 200 }, random, 'a')
    rig.set('a', { verdict: 'unavailable' })
    assert.deepEqual(await rig.call('once'), { code: 'deadlineExceeded', tookMs: 200 })
    assert.deepEqual(
      rig.attempts,
      times.map((ms) => `a@${ms}`),
    )
    assert.equal(rig.clock.pendingTimers, 0)
  }
})

test('a failed attempt moves to the next host at once, and a permanent error is not retried', async () => {
  const rig = makeRig()
  rig.set('a', { verdict: 'unknown' })
  rig.set('b', { verdict: 'unavailable' })
  assert.deepEqual(await rig.call('once'), { value: 'c', tookMs: 3 })
  rig.set('abc', { verdict: 'rejected' })
  assert.deepEqual(await rig.call('once'), { code: 'rejected', tookMs: 1 })
})

test('a refusal for memory ends a write, unless an earlier attempt may have been applied', async () => {
  const rig = makeRig()
  rig.set('abc', { verdict: 'noMemory' })
  assert.deepEqual(await rig.call('once'), { code: 'noMemory', tookMs: 1 })

  const inDoubt = makeRig({}, 0.5, 'a')
  inDoubt.set('a', { verdict: 'unknown' })
  inDoubt.clock.setTimer(1, () => inDoubt.set('a', { verdict: 'noMemory' }))
  inDoubt.clock.setTimer(100, () => inDoubt.set('a', { verdict: 'answered' }))
  assert.equal((await inDoubt.call('once')).value, 'a')
})

test('a write that may have been applied is never reported as not applied', async () => {
  const cases = [
    ['unsafe', 'answered', 'outcomeUnknown'],
    ['once', 'rejected', 'outcomeUnknown'],
    ['once', 'unavailable', 'outcomeUnknown'],
    ['once', 'noMemory', 'outcomeUnknown'],
    ['read', 'rejected', 'rejected'],
    ['read', 'unavailable', 'deadlineExceeded'],
  ] as const
  for (const [kind, others, code] of cases) {
    const rig = makeRig({ deadlineMs: 50 })
    rig.set('a', { verdict: 'unknown' })
    rig.set('bc', { verdict: others })
    assert.equal((await rig.call(kind)).code, code, `${kind}, ${others}`)
    if (kind === 'unsafe') assert.deepEqual(rig.attempts, ['a@0'])
  }
})

test('a host that stops answering delays a read by the hedge delay, and a write until probes show it', async () => {
  const cases = [
    ['read', {}, { value: 'b', tookMs: 51 }],
    ['once', {}, { value: 'b', tookMs: 202 }],
    ['once', { attemptTimeoutMs: 1_000 }, { value: 'b', tookMs: 1_001 }],
    ['unsafe', {}, { code: 'outcomeUnknown', tookMs: 2_000 }],
  ] as const
  for (const [kind, policy, expected] of cases) {
    const rig = makeRig({ deadlineMs: 2_000, ...policy })
    // `holdfast/client` sends no probe while its calls are fast, so only these calls show how near the hosts are.
    for (let call = 0; call < 3; call++) await rig.call('once')
    rig.set('a', { latencyMs: NEVER })
    assert.deepEqual(await rig.call(kind), expected)
  }
})

test('hosts that are equally slow are not ejected, and hedging stays within its budget', async () => {
  const rig = makeRig()
  rig.set('abc', { latencyMs: 60 })
  for (let read = 0; read < 100; read++) assert.equal((await rig.call('read')).tookMs, 60)
  assert.equal(rig.named('hedge').length, 12)
  rig.set('abc', { latencyMs: 4_000 })
  assert.equal((await rig.call('once')).tookMs, 4_000)
  assert.deepEqual(rig.named('eject'), [])
})

test('a slow host is ejected until a probe succeeds, and its next ejection lasts longer', async () => {
  const rig = makeRig()
  const ejectSlowHost = async (): Promise<number> => {
    rig.set('a', { latencyMs: 1_500 })
    while (rig.failover.states[0]?.isEjected !== true) await rig.call('read')
    return rig.clock.monotonic
  }
  const firstMs = await ejectSlowHost()
  assert.equal(rig.named('hedge').length, 3)
  for (let read = 0; read < 4; read++) assert.equal((await rig.call('read')).tookMs, 1)
  await rig.advance(3_000)
  rig.set('a', { latencyMs: 1 })
  await rig.advance(1_000)
  const secondMs = await ejectSlowHost()
  rig.set('a', { latencyMs: 1 })
  await rig.advance(3_000)
  assert.deepEqual(rig.named('readmit'), [`readmit a@${firstMs + 3_501}`, `readmit a@${secondMs + 2_001}`])
})

test('at most half of the hosts are ejected, and an ejected host is the last resort', async () => {
  const rig = makeRig({ deadlineMs: 100 }, 0.1)
  rig.set('abc', { verdict: 'unavailable' })
  await rig.call('once')
  const ejected = rig.failover.states.filter(({ isEjected }) => isEjected).map(({ host }) => host)
  assert.equal(ejected.length, 1)
  rig.set(ejected.join(), { verdict: 'answered' })
  assert.deepEqual(await rig.call('once'), { value: ejected[0], tookMs: 3 })
})

test('calls beyond the limit are rejected, and closing ends pending calls and timers', async () => {
  const rig = makeRig({ pendingMax: 1 })
  const send = (): Promise<never> => new Promise(() => undefined)
  const run = (): Promise<never> =>
    rig.failover.run({ operation: 'op', kind: 'read', send, classify: () => 'answered' })
  const pending = run()
  await assert.rejects(run(), { code: 'overloaded' })
  rig.failover.close()
  await assert.rejects(pending, { code: 'closed' })
  await assert.rejects(run(), { code: 'closed' })
  assert.equal(rig.clock.pendingTimers, 0)
})

test('invalid options are rejected with an error that identifies the option', () => {
  assert.throws(() => resolvePolicy({ hosts: [], deadlineMs: Number.NaN }, []), /deadlineMs must be/)
  assert.throws(() => resolvePolicy({ hosts: [], ...{ deadline: 1 } }, []), /unknown option deadline/)
  for (const hosts of [[], ['redis://:secret@a'], ['a:0'], ['a:65536']])
    assert.throws(() => parseHosts(hosts, 1), /^TypeError: hosts(?!.*secret)/)
  assert.deepEqual(
    parseHosts(['a', '[::1]:2'], 1).map(({ name }) => name),
    ['a:1', '[::1]:2'],
  )
})

test('calls leave a host that answers only probes, although they exceed the retry budget', async () => {
  const rig = makeRig({ hedgeAfterMs: NEVER })
  rig.set('a', { latencyMs: NEVER, probe: async () => null })
  let answered = 0
  const send = (host: Host): Promise<unknown> =>
    new Promise((resolve) => rig.clock.setTimer(host.latencyMs, () => resolve(null)))
  for (let call = 0; call < 60; call++)
    void rig.failover
      .run({ operation: 'op', kind: 'once', send, classify: () => 'answered' })
      .then(() => answered++)
  await rig.advance(1_260)
  assert.equal(answered, 60)
})

test('a host keeps a burst of writes that it answers late, although an idle host answers each one much sooner', async () => {
  const [calls, costMs] = [60, 30]
  const rig = makeRig()
  rig.set('abc', { probe: async () => null })
  let [attempts, answered] = [0, 0]
  // All writes go to a, which shares its CPU between them.
  const send = ({ name }: Host): Promise<unknown> => {
    attempts += 1
    return new Promise((resolve) =>
      rig.clock.setTimer(name === 'a' ? calls * costMs : costMs, () => resolve(null)),
    )
  }
  for (let call = 0; call < calls; call++)
    void rig.failover
      .run({ operation: 'op', kind: 'once', route: { group: 1 }, send, classify: () => 'answered' })
      .then(() => answered++)
  await rig.advance(calls * costMs)
  assert.deepEqual([answered, rig.named('eject')], [calls, []])
  assert(attempts <= 1.2 * calls, `${attempts} attempts`)
})

test('calls leave a host that answers only probes before their deadline, although a busy host could need as long', async () => {
  const rig = makeRig({ hedgeAfterMs: NEVER })
  rig.set('abc', { latencyMs: 50, probe: async () => null })
  rig.set('a', { latencyMs: NEVER })
  const results: string[] = []
  const send = (host: Host): Promise<unknown> =>
    new Promise((resolve) => rig.clock.setTimer(host.latencyMs, () => resolve(null)))
  for (let call = 0; call < 600; call++)
    rig.failover.run({ operation: 'op', kind: 'once', send, classify: () => 'answered' }).then(
      () => results.push('answered'),
      (error: Error) => results.push(error.message),
    )
  await rig.advance(12_000)
  assert.deepEqual([results.length, new Set(results)], [600, new Set(['answered'])])
})

test('a host that reports good health is ejected if it stays slow, but not for a pause', async () => {
  const rig = makeRig()
  const report = { unserved: [], leads: [], dataGroupCount: 1, keyGroup: 1 }
  const readFor = async (latencyMs: number, durationMs: number): Promise<void> => {
    const probe = (): Promise<HealthReport> =>
      new Promise((resolve) => rig.clock.setTimer(latencyMs, () => resolve(report)))
    rig.set('a', { latencyMs, probe })
    rig.failover.pool.health.probeAll(0)
    for (const endMs = rig.clock.monotonic + durationMs; rig.clock.monotonic < endMs;) await rig.call('read')
  }
  await readFor(1, 10)
  await readFor(300, 300)
  await readFor(1, 500)
  assert.deepEqual(rig.named('eject'), [])
  await readFor(200, 1_500)
  assert.match(rig.named('eject').join(), /^eject a@\d+$/)
})

test('a long call outlasts a short fault of its host, and leaves in a lasting one', async () => {
  const rig = makeRig({ hedgeAfterMs: NEVER })
  rig.set('abc', { probe: async () => null })
  let attempts = 0
  const send = (): Promise<never> => new Promise(() => attempts++)
  for (let call = 0; call < 30; call++)
    void rig.failover.run({ operation: 'op', kind: 'read', send, classify: () => 'answered' })
  for (const [faultMs, expected] of [
    [500, 30],
    [2_000, 40],
  ] as const) {
    rig.set('a', { probe: async () => null })
    await rig.advance(3_000)
    rig.set('a', { probe: () => Promise.reject(new Error('no quorum')) })
    await rig.advance(faultMs)
    assert.equal(attempts, expected)
  }
})

test('a call leaves a silent leader at the first report of its successor', async () => {
  const rig = makeRig()
  const leading = (term: number): HealthReport => ({
    unserved: [],
    leads: [[1, term]],
    dataGroupCount: 1,
    keyGroup: 1,
  })
  rig.set('a', { probe: async () => leading(1) })
  rig.failover.pool.health.probeAll()
  await rig.advance(1_000)
  const elected = new Promise<HealthReport>((resolve) => rig.clock.setTimer(300, () => resolve(leading(2))))
  rig.set('ac', { latencyMs: NEVER, probe: () => new Promise(() => {}) })
  rig.set('b', { probe: () => elected })
  assert.deepEqual(await rig.call('once'), { value: 'b', tookMs: 301 })
})

test('new calls avoid an unhealthy host at once, and it is ejected if the fault lasts', async () => {
  const rig = makeRig()
  rig.set('a', { probe: async () => ({ unserved: [1], leads: [], dataGroupCount: 1, keyGroup: 1 }) })
  rig.failover.pool.health.probeAll(0)
  for (const ejections of [0, 1]) {
    for (let call = 0; call < 20; call++) {
      await rig.advance(100)
      assert.notEqual((await rig.call('once')).value, 'a')
    }
    assert.equal(rig.named('eject').length, ejections)
  }
})

test('no call waits until its deadline on a host that answers only probes, although the budget is spent', async () => {
  const report = { unserved: [], leads: [], dataGroupCount: 1, keyGroup: 1 }
  for (const [kind, latencyMs] of [
    ['read', 1],
    ['once', 200],
    ['once', 1_500],
  ] as const) {
    const rig = makeRig()
    rig.set('abc', { latencyMs, probe: async () => report })
    rig.set('a', { latencyMs: NEVER })
    for (let call = 0; call < 30; call++)
      assert.equal((await rig.call(kind)).code, undefined, `${kind} ${call}, ${latencyMs} ms`)
  }
})
