import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AtomicBuilder } from './atomic.ts'
import { admitCopy, limitCopies } from './copy-admission.ts'
import { createPolicy } from './handle-policy.ts'

const MIB = 2 ** 20

test('arguments that the process cannot copy are refused, after a garbage collection', async (t) => {
  let availableBytes = 20 * MIB
  limitCopies({
    measure: () => ({ limitBytes: 512 * MIB, availableBytes, isCgroup: true }),
    collectGarbage: () => {
      availableBytes = 40 * MIB
    },
  })
  t.after(() => limitCopies(null))
  admitCopy(8 * MIB)
  assert.throws(() => admitCopy(9 * MIB), { code: 'memoryExhausted', isTooLarge: true })
  assert.throws(() => admitCopy(8 * MIB, MIB), { code: 'memoryExhausted', isTooLarge: false })

  const vector = new Float32Array(1_024)
  const rows = Array.from({ length: 10_000 }, (_, id) => ({ id, vector }))
  const builder = new AtomicBuilder({
    policy: createPolicy({}),
    call: () => assert.fail('the commit was sent'),
  })
  await assert.rejects(builder.set('key', 1).upsertRows('rows', rows).commit(), { code: 'memoryExhausted' })
})
