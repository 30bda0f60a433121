import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { createMachineHost } from '../../../../test/support/machine-host.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { createKvMachine } from '../machine.ts'
import type { Reply } from '../reply.ts'
import { slotOf } from '../slot.ts'
import { RecordReplay } from './replay-records.ts'

const NOW_MS = 1_000_000

type Host = {
  call(...args: readonly ByteString[]): Reply
  records: ReturnType<typeof createMachineHost>['records']
}

function makeHost(clockOffsetMs = 0): Host {
  const machine = createKvMachine({ maxValueBytes: 1_000_000 })
  const host = createMachineHost(machine)
  return {
    records: () => host.records(),
    call: (...args) => {
      const command = { kind: 'client', args, session: null } as const
      return host.execute(command, {
        timeMs: NOW_MS + clockOffsetMs,
        clockOffsetMs,
        seed: 1,
        machineVersion: machine.version,
        scope: '',
      }).reply
    },
  }
}

test('replaying the records recreates the same keys under new names', () => {
  for (let seed = 0; seed < 30; seed++) {
    const random = createSimRandom(`replay ${seed}`)
    const clockOffsetMs = (seed % 2) * 60_000
    const from = makeHost(clockOffsetMs)
    const names = Array.from({ length: 20 }, (_, at) => `k${at}\xff`)
    for (let step = 0; step < 200; step++) {
      const key = random.pick(names)
      const value = String.fromCharCode(random.below(256)).repeat(random.below(40))
      const make = random.below(5)
      if (make === 0) from.call('del', key)
      else if (make === 1) from.call('set', key, value)
      else if (make === 2) from.call('pexpireat', key, String(NOW_MS + 1 + random.below(1_000)))
      else from.call('hset', key, String(random.below(10)), value)
    }
    const to = makeHost()
    to.call('hset', 'old:k1\xff', 'was', 'there')
    const replay = new RecordReplay('old:', null, clockOffsetMs)
    for (const record of from.records()) {
      for (const command of replay.commandsFor(record))
        to.call((command[0] as string).toLowerCase(), ...command.slice(1))
    }
    for (const key of names) {
      if (from.call('exists', key) === 0) continue
      for (const ask of ['dump', 'pexpiretime']) {
        assert.deepEqual(to.call(ask, `old:${key}`), from.call(ask, key), `seed ${seed}: ${ask} ${key}`)
      }
    }
    assert.equal(replay.keys, from.call('dbsize'))
  }
})

test('a key is whole and has its expiry whenever the replay stops', () => {
  const from = makeHost()
  for (let at = 0; at < 600; at++) {
    from.call('hset', 'hash', `field ${at}`, 'value')
    from.call('rpush', 'list', `item ${at}`)
  }
  for (const key of ['hash', 'list']) from.call('pexpireat', key, String(NOW_MS + 1_000))
  for (const prefix of ['old:', '{old}', 'old{', null]) {
    const to = makeHost()
    const replay = new RecordReplay(prefix, null)
    const stateOf = (key: string, length: string): string =>
      JSON.stringify([length, 'pexpiretime'].map((ask) => to.call(ask, `${prefix ?? ''}${key}`)))
    const states = new Set<string>()
    for (const [name = '', ...args] of [
      ...from.records().flatMap((one) => replay.commandsFor(one)),
      ...replay.finish(),
    ]) {
      if (name.startsWith('RENAME')) assert.equal(slotOf(args[0] as string), slotOf(args[1] as string))
      if (prefix === 'old:')
        assert(args[0]?.startsWith(prefix), 'a user may have only the keys of the prefix')
      to.call(name.toLowerCase(), ...args)
      states.add(stateOf('hash', 'hlen')).add(stateOf('list', 'llen'))
    }
    assert.deepEqual([...states], ['[0,-2]', `[600,${NOW_MS + 1_000}]`])
    assert.equal(to.call('dbsize'), 2)
  }
})

test('a key that has expired since the backup removes the key with its new name', () => {
  const [from, to] = [makeHost(), makeHost()]
  from.call('hset', 'gone', 'field', 'value')
  from.call('pexpireat', 'gone', String(NOW_MS + 1))
  to.call('hset', 'old:gone', 'field', 'stale')
  // With this offset, the expiry lies a minute in the past.
  const replay = new RecordReplay('old:', null, 60_000)
  for (const [name = '', ...args] of from.records().flatMap((one) => replay.commandsFor(one)))
    to.call(name.toLowerCase(), ...args)
  assert.equal(to.call('dbsize'), 0)
})
