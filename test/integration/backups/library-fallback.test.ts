/** `restore-on-corruption` in the `settings` of `open()`. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { globSync } from 'node:fs'
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { connect, type OpenOptions, open } from '../../../src/index.ts'
import { connectResp } from '../../faults/nemesis/resp-connection.ts'
import { readEndpointsJson, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

const OPTIONS = { timeout: 180_000 }
const RESTORED = /restored a backup after corruption/

/** Returns the options of a closed database, whose backup location has `k` but not `later`. */
async function prepare(t: TestContext): Promise<{ options: OpenOptions; logs: string[] }> {
  const root = await temporaryDirectory(t)
  const [dataDir, store] = [join(root, 'data'), join(root, 'store')]
  await mkdir(store)
  const logs: string[] = []
  const settings = { 'backup-to': store, 'restore-on-corruption': true }
  const options: OpenOptions = { dataDir, settings, onLog: ({ message }) => void logs.push(message) }
  const ephemeral = { ...options, settings: { ...settings, 'restore-if-empty': true } }
  const db = await open(ephemeral)
  await db.keys.set('k', 'in the backup')
  // These values fill most of the engine's file, and no read brings them into a cache from which the node could repair it.
  for (let at = 0; at < 20; at++) await db.keys.set(`cold-${at}`, randomBytes(20_000).toString('hex'))
  await (await db.tables.create('rows', { id: 'string' })).upsert([{ id: 'a' }])
  await db.close()
  // The WAL of a restored node lacks the earlier writes, so the node cannot repair its engine from it.
  await rm(dataDir, { recursive: true })
  await (await open(ephemeral)).close()
  await using restored = await open(options)
  await restored.keys.set('later', 'lost')
  return { options, logs }
}

test('open() resolves only after it has replaced a corrupt WAL, or a missing engine', OPTIONS, async (t) => {
  const { options, logs } = await prepare(t)
  const node = await startNodeProcess(t, options.dataDir)
  const client = await connect(
    `holdfast://127.0.0.1:${(await readEndpointsJson(options.dataDir)).redis.port}`,
  )
  for (const value of ['the value to corrupt', '1', '2', '3']) await client.keys.set('later', value)
  await client.close()
  node.kill('SIGKILL')
  await node.exited
  for (const path of globSync(join(options.dataDir, 'log', '*.segment'))) {
    const bytes = await readFile(path)
    const at = bytes.indexOf('the value to corrupt')
    if (at >= 0) await writeFile(path, bytes.fill(0, at, at + 1))
  }
  const expectRestore = async (): Promise<void> => {
    await using db = await open(options)
    assert.match(logs.splice(0).join('\n'), RESTORED)
    assert.deepEqual([await db.keys.get('k'), await db.keys.get('later')], ['in the backup', null])
  }
  await expectRestore()
  await rm(join(options.dataDir, 'engines', 'group-1'), { recursive: true })
  await expectRestore()
})

for (const shared of [false, true])
  test(
    `with shared: ${shared}, handles, ports, subscriptions and waits outlive a restore`,
    OPTIONS,
    async (t) => {
      const { options, logs } = await prepare(t)
      await using db = await open({ ...options, shared, listen: { redis: 0 } })
      const { redis } = db.endpoints
      const rows = db.tables.get('rows')
      await rows.upsert([{ id: 'b' }])
      const messages = (await db.subscribe('channel'))[Symbol.asyncIterator]()
      const popped = db.keys.command('BLPOP', 'list', '0')
      await db.keys.get('k')
      for (const path of globSync(join(options.dataDir, 'engines', 'group-1', '*.sst'))) await garble(path)
      await using client = await connect(`holdfast://127.0.0.1:${redis?.port}`)
      await startScrub(redis?.port as number)
      while (!RESTORED.test(logs.join('\n'))) await setTimeout(20, null, { signal: t.signal })

      assert.deepEqual([await db.keys.get('k'), await db.keys.get('later')], ['in the backup', null])
      assert.equal(await rows.count(), 1)
      assert.equal(await client.keys.get('k'), 'in the backup')
      await db.keys.command('RPUSH', 'list', 'item')
      assert.deepEqual(await popped, ['list', 'item'])
      await db.keys.command('PUBLISH', 'channel', 'hello')
      assert.match(JSON.stringify((await messages.next()).value), /hello/)
    },
  )

async function garble(path: string): Promise<void> {
  const bytes = await readFile(path)
  await writeFile(path, bytes.fill(0x55, bytes.length >> 2, bytes.length >> 1), { flag: 'r+' })
}

/** The node may stop before it replies. */
async function startScrub(port: number): Promise<void> {
  const connection = await connectResp({ host: '127.0.0.1', port })
  await Promise.allSettled([connection.call('SCRUB')])
  connection.close()
}
