import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { test } from 'node:test'
import { connect } from '../../../src/index.ts'
import { ANY_PORTS, temporaryDirectory } from '../../integration/holdfast-process.ts'
import { CAN_LIMIT_MEMORY, createMemoryCgroup } from '../../support/memory-cgroup.ts'
import { NodeProcess } from '../nemesis/node-process.ts'
import { LimitedCluster, MIB } from './limited-cluster.ts'
import { LONE_CALLS } from './lone-calls.ts'

const skip = !CAN_LIMIT_MEMORY

function runEmbedded(scenario: string, directory: string, limitMib: number): void {
  const cgroup = createMemoryCgroup(limitMib * MIB)
  const [shell, ...args] = [
    ...cgroup.launcher,
    process.execPath,
    join(import.meta.dirname, 'lone-calls.ts'),
    scenario,
    directory,
  ]
  const { status, signal, stderr } = spawnSync(shell, args, { encoding: 'utf8' })
  cgroup.remove()
  assert.equal(signal ?? status, 0, stderr)
}

for (const [name, scenario] of Object.entries(LONE_CALLS)) {
  test(`a server in 512 MiB answers ${name}`, { skip }, async (t) => {
    const cluster = new LimitedCluster(await temporaryDirectory(t), 1, 512)
    try {
      await cluster.start()
      const db = await cluster.connect()
      t.after(() => db.close())
      await cluster.survive(scenario(db))
      await cluster.until(
        'all leases are released',
        async () => (await cluster.status()).storage.workingMemory?.leasedBytes === 0,
      )
    } finally {
      await cluster.close()
    }
  })

  test(`open() in 512 MiB answers ${name}`, { skip }, async (t) =>
    runEmbedded(name, await temporaryDirectory(t), 512),
  )
}

test(
  'with 95 MiB free, twenty reads of 1.2 MB force no garbage collection in the application',
  { skip },
  async (t) => runEmbedded('low memory', await temporaryDirectory(t), 1_024),
)

test('a node refuses a read that exceeds its JavaScript heap, and runs smaller ones in turn', async (t) => {
  const node = new NodeProcess({
    id: 'n1',
    directory: await temporaryDirectory(t),
    flags: [...ANY_PORTS, '--max-memory', '128MiB'],
    environment: { NODE_OPTIONS: '--max-old-space-size=128' },
  })
  await node.start()
  try {
    const clients = await Promise.all(
      Array.from({ length: 6 }, () =>
        connect(`holdfast://${node.redis.host}:${node.redis.port}`, { deadlineMs: 60_000 }),
      ),
    )
    t.after(() => Promise.all(clients.map((db) => db.close())))
    const { keys } = clients[0] ?? assert.fail()
    const names = Array.from({ length: 1_500 }, (_, at) => String(at))
    for (const name of names) await keys.set(name, name.padEnd(100_000))
    await assert.rejects(keys.command('MGET', ...names), {
      code: 'memoryExhausted',
      isTooLarge: true,
      message: /JavaScript heap/,
    })
    const reads = clients.map((db, at) => db.keys.command('MGET', ...names.slice(250 * at, 250 * (at + 1))))
    assert.equal((await Promise.all(reads)).flat().length, names.length)
  } finally {
    if (node.isRunning) await node.kill()
  }
})
