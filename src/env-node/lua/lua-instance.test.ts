import assert from 'node:assert/strict'
import { test } from 'node:test'
import { LuaInstance } from './lua-instance.ts'

for (const isSuspendable of [false, true])
  test(`a ${isSuspendable ? 'suspendable' : 'blocking'} interpreter is reused until it reads a large value`, async () => {
    const instance = new LuaInstance(
      { command: ([, bytes]) => 'v'.repeat(Number(bytes)), control: () => null, charge: () => {} },
      isSuspendable,
    )
    await instance.start()
    for (const [bytes, hasGrown] of [
      [1_000, false],
      [5_000_000, true],
    ] as const) {
      assert.equal(await instance.evaluate("return #redis.pcall('GET', ARGV[1])", [], [`${bytes}`]), bytes)
      assert.equal(instance.hasGrown, hasGrown)
    }
  })
