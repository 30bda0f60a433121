import assert from 'node:assert/strict'
import { test } from 'node:test'
import { storageError } from '../../src/base/errors/errors.ts'
import { createSimCluster, formCluster } from '../cluster/sim-cluster.ts'
import { isBug } from './broken-assertions.ts'

test('a bug is detected even as the cause of a catalogued error', () => {
  const broken = new assert.AssertionError({ message: 'an invariant is violated' })
  assert(isBug(broken))
  assert(isBug(new Error('outer', { cause: storageError('diskFault', { cause: new TypeError('inner') }) })))
  assert(!isBug(storageError('diskFault', { cause: new Error('EIO') })))
})

test('a failed assertion that a node only logs still fails the run', async () => {
  const cluster = createSimCluster({ seed: 1, nodes: 1 })
  await formCluster(cluster)
  const broken = new assert.AssertionError({ message: 'an invariant is violated' })
  // The storage monitor logs the error as the cause of its own, and retries later.
  cluster.nodes[0]?.disk.setFaults(({ operation }) => {
    if (operation === 'freeSpace') throw broken
    return null
  })
  await assert.rejects(cluster.run(10_000), (error: Error) => {
    assert.equal(error.message, 'n1 hit a bug')
    assert.equal((error.cause as Error).cause, broken)
    return true
  })
})
