/** Access control reports that no configuration can disable: audit events, and users without a password. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { Redis } from 'ioredis'
import { type LogEntry, open } from '../../../src/index.ts'
import { withRedis } from '../../compatibility/fixtures/clients.ts'
import { runHoldfast, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

const PASSWORD = 'root-secret'
const ADD_USER = ['SETUSER', 'app', 'on', '>app-secret']
const MISSING = /has users but no password/

test('a server logs audit events at any log level, and warns if it has users but no password', async (t) => {
  const directory = join(await temporaryDirectory(t), 'node')
  const doctor = async (environment = {}): Promise<string> =>
    (await runHoldfast(t, ['doctor', '--data-dir', directory], { environment })).out

  const guarded = await startNodeProcess(t, directory, ['--password', PASSWORD, '--log-level', 'error'])
  await withRedis(
    directory,
    { password: PASSWORD },
    async (redis) => void (await redis.call('ACL', ADD_USER)),
  )
  await guarded.waitForOutput(/"action":"ACL SETUSER".*"message":"audit"/, 'err')
  assert.doesNotMatch(await doctor({ HOLDFAST_PASSWORD: PASSWORD }), MISSING)
  guarded.kill('SIGTERM')
  await guarded.exited
  assert.doesNotMatch(guarded.err(), /"level":"info"(?!.*"message":"audit")/)

  const exposed = await startNodeProcess(t, directory, ['--allow-no-password'])
  assert.match(await doctor(), /has users but no password.*HoldfastPasswordMissing/s)
  await exposed.waitForOutput(/"level":"warning".*has users but no password/, 'err')
  await withRedis(directory, {}, async (redis) => void (await redis.config('SET', 'requirepass', PASSWORD)))
  await exposed.waitForOutput(/alert resolved: The node has users but no password/, 'err')
})

test('the library logs audit events by default, and warns of a missing password only if it has a listener', async (t) => {
  const dataDir = join(await temporaryDirectory(t), 'node')
  const entries: LogEntry[] = []
  const options = { dataDir, onLog: (entry: LogEntry) => void entries.push(entry) }
  const isWarned = (): boolean => entries.some(({ message }) => MISSING.test(message))
  const listening = await open({ ...options, listen: { redis: 0 } })
  t.after(() => listening.close())
  const redis = new Redis({ ...listening.endpoints.redis, retryStrategy: () => null })
  await redis.call('ACL', ADD_USER).finally(() => redis.disconnect())
  await listening.close()
  assert(entries.some(({ message, fields }) => message === 'audit' && fields['action'] === 'ACL SETUSER'))
  assert(isWarned())

  entries.length = 0
  const db = await open(options)
  t.after(() => db.close())
  await db.tables.create('docs', { dimension: 2 })
  assert(entries.some(({ fields }) => fields['action'] === 'CreateCollection'))
  assert(!isWarned())
  await db.close()
})
