/** `holdfast backup` as an operator uses it, with real processes and a folder as the object store. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdir, readdir, readFile, rename, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { connectResp, type TestConnection } from '../../faults/nemesis/resp-connection.ts'
import { readEndpointsJson, runHoldfast, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

const KEYS = 2_000
const KEY = '17'.repeat(32)

async function connectTo(directory: string, password?: string): Promise<TestConnection> {
  const connection = await connectResp((await readEndpointsJson(directory)).redis)
  if (password !== undefined) await connection.call('AUTH', password)
  return connection
}

async function write(connection: TestConnection, from: number, to: number, text: string): Promise<void> {
  const keys = Array.from({ length: to - from }, (_, at) => from + at)
  await Promise.all(keys.map((key) => connection.call('SET', `key:${key}`, `${text} ${key}`)))
}

async function contentsOf(connection: TestConnection): Promise<unknown> {
  const keys = ((await connection.call('KEYS', '*')) as readonly string[]).toSorted()
  const dumps = await Promise.all(keys.map((key) => connection.call('DUMP', key)))
  const expiries = await Promise.all(keys.map((key) => connection.call('PEXPIRETIME', key)))
  return keys.map((key, at) => [key, dumps[at], expiries[at]])
}

/** Runs the command, asserts that it succeeds, and returns its output. */
async function holdfast(t: TestContext, words: readonly string[], environment = {}): Promise<string> {
  const { code, out, err } = await runHoldfast(t, words, { environment })
  assert.equal(code, 0, `${words.join(' ')}\n${out}${err}`)
  return out
}

/** Like `holdfast`, but retries while a scheduled backup to the same store is in progress. */
async function createWhenFree(t: TestContext, words: readonly string[]): Promise<string> {
  const create = ['backup', 'create', ...words]
  for (;;) {
    const { code, out, err } = await runHoldfast(t, create)
    if (code === 0) return out
    assert.match(err, /6012 backupInProgress/)
  }
}

async function refuses(
  t: TestContext,
  words: readonly string[],
  expected: RegExp,
  environment = {},
): Promise<void> {
  const { code, err } = await runHoldfast(t, words, { environment })
  assert.equal(code, 1)
  assert.match(err, expected)
}

test('a backup is created, listed, verified and restored with every key, type and expiry', async (t) => {
  const directory = await temporaryDirectory(t)
  const [data, store, restored, keyFile] = ['data', 'store', 'restored', 'key'].map((name) =>
    join(directory, name),
  ) as [string, string, string, string]
  await mkdir(store)
  await writeFile(keyFile, `${KEY}\n`)
  const from = ['--from', pathToFileURL(store).href]
  const node = await startNodeProcess(t, data, ['--password', 'secret', '--backup-key-file', keyFile])
  const connection = await connectTo(data, 'secret')
  await write(connection, 0, KEYS, 'first')
  await connection.call('HSET', 'hash', 'a', '1', 'b', '\xff\x00binary')
  await connection.call('SET', 'later', 'x', 'EX', '5000')
  const create = ['backup', 'create', '--data-dir', data, '--to', pathToFileURL(store).href]
  await refuses(t, create, /3010 authenticationFailed/)
  const secret = { HOLDFAST_PASSWORD: 'secret' }
  assert.match(await holdfast(t, create, secret), /written \(full\)/)
  await write(connection, 0, KEYS / 100, 'second')
  await connection.call('DEL', 'key:1999')
  assert.match(await holdfast(t, create, secret), /written \(incremental\)/)
  const names = await readdir(join(store, 'backups'))
  assert.equal(names.length, 2)
  const [before, newest] = names.toSorted() as [string, string]
  assert.match(
    await holdfast(t, ['backup', 'list', ...from]),
    new RegExp(`${before}.*\n${newest}.*encrypted`),
  )
  assert.match(
    await holdfast(t, ['backup', 'verify', ...from, '--key-file', keyFile]),
    /verified: \d+ records/,
  )
  assert.match(await holdfast(t, ['backup', 'verify', ...from]), /requires the encryption key/)

  const restore = ['backup', 'restore', ...from, '--data-dir', restored]
  await refuses(t, restore, /6011 backupKeyMismatch: .* there is no key/)
  await refuses(t, restore, /6011 backupKeyMismatch: .* a different key/, {
    HOLDFAST_BACKUP_KEY: '18'.repeat(32),
  })
  await holdfast(t, restore, { HOLDFAST_BACKUP_KEY: KEY })
  await refuses(t, restore, /already holds the data of node/, { HOLDFAST_BACKUP_KEY: KEY })
  const again = await startNodeProcess(t, restored)
  const copy = await connectTo(restored)
  assert.deepEqual(await contentsOf(copy), await contentsOf(connection))
  assert.equal(await copy.call('GET', 'key:7'), 'second 7')

  const { host, port } = (await readEndpointsJson(restored)).redis
  const into = ['backup', 'restore', ...from, '--redis', `${host}:${port}`, '--prefix', 'old:']
  await copy.call('HSET', 'old:hash', 'not', 'there')
  await holdfast(t, [...into, '--name', before], { HOLDFAST_BACKUP_KEY: KEY })
  assert.deepEqual(await copy.call('MGET', 'old:key:7', 'old:key:1999', 'key:7'), [
    'first 7',
    'first 1999',
    'second 7',
  ])
  assert.equal(await copy.call('DUMP', 'old:hash'), await connection.call('DUMP', 'hash'))
  assert.equal(await copy.call('PEXPIRETIME', 'old:later'), await connection.call('PEXPIRETIME', 'later'))
  assert.equal(await copy.call('DBSIZE'), KEYS + 1 + KEYS + 2)
  connection.close()
  copy.close()
  await refuses(t, ['backup', 'delete', before, newest, ...from], /6014 lastBackup/)
  await holdfast(t, ['backup', 'delete', before, ...from])
  await holdfast(t, ['backup', 'verify', newest, ...from, '--key-file', keyFile])
  for (const process of [node, again]) {
    process.kill('SIGTERM')
    assert.deepEqual(await process.exited, { code: 0, signal: null })
  }
})

test('a node sends its credentials only to endpoints that its operator has configured', async (t) => {
  const asked = new Set<string | undefined>()
  const listener = createServer((request, response) => {
    asked.add(request.url?.split('/')[1])
    response.writeHead(403, { connection: 'close' }).end()
  }).listen(0, '127.0.0.1')
  t.after(() => listener.close())
  await once(listener, 'listening')
  const origin = `http://127.0.0.1:${(listener.address() as AddressInfo).port}`
  const data = await temporaryDirectory(t)
  const environment = { AWS_ACCESS_KEY_ID: 'key', AWS_SECRET_ACCESS_KEY: 'secret' }
  const flags = [
    '--backup-to',
    `s3://bucket?endpoint=${origin}/scheduled`,
    '--backup-endpoint',
    `${origin}/named`,
  ]
  await startNodeProcess(t, data, flags, { environment })
  const create = (server: string) => [
    'backup',
    'create',
    '--data-dir',
    data,
    '--to',
    `s3://other?endpoint=${origin}/${server}`,
  ]
  await refuses(t, create('strange'), /does not send its credentials.*--backup-endpoint/s)
  for (const server of ['named', 'scheduled']) await runHoldfast(t, create(server))
  assert.deepEqual(asked, new Set(['named', 'scheduled']))
})

test('scheduled backups run; a corrupt object is reported, and the previous backup is restored', async (t) => {
  const directory = await temporaryDirectory(t)
  const [data, store, restored] = ['data', 'store', 'restored'].map((name) => join(directory, name)) as [
    string,
    string,
    string,
  ]
  await mkdir(store)
  const url = pathToFileURL(store).href
  await startNodeProcess(t, data, ['--backup-to', url, '--backup-interval', '1s'])
  const connection = await connectTo(data)
  await write(connection, 0, 100, 'kept')
  const made = async (): Promise<readonly string[]> =>
    [...(await readdir(join(store, 'backups')).catch((): string[] => []))].sort()
  const endMs = performance.now() + 30_000
  while ((await made()).length < 2) {
    assert(performance.now() < endMs, 'two backups are made')
    await setTimeout(50)
  }
  // A full backup shares no objects with earlier ones.
  await write(connection, 0, 100, 'poisoned')
  const output = await createWhenFree(t, ['--full', '--data-dir', data, '--to', url])
  connection.close()
  const corruptName = /^(\S+): /.exec(output)?.[1] ?? assert.fail(output)
  const manifest = JSON.parse(
    (await readFile(join(store, 'backups', corruptName), 'latin1')).split('\n')[0] as string,
  ) as {
    readonly groups: readonly { readonly runs: readonly { readonly id: string; readonly list: string }[] }[]
  }
  const run = manifest.groups[1]?.runs[0]?.id as string
  const object = join(store, 'runs', run, (await readdir(join(store, 'runs', run)))[0] as string)
  const bytes = await readFile(object)
  bytes.writeUInt8(bytes.readUInt8(20) ^ 1, 20)
  await writeFile(object, bytes)
  await refuses(
    t,
    ['backup', 'verify', corruptName, '--from', url],
    new RegExp(`6010 backupDamaged: runs/${run}/`),
  )
  const restore = ['backup', 'restore', '--from', url, '--data-dir', restored, '--name']
  await refuses(t, [...restore, corruptName], /6010 backupDamaged/)
  await refuses(t, ['start', '--data-dir', restored], /the data directory holds an incomplete restore/)
  const before = (await made()).filter((name) => name < corruptName).at(-1) as string
  await holdfast(t, [...restore, before])
  await startNodeProcess(t, restored)
  const copy = await connectTo(restored)
  assert.equal(await copy.call('DBSIZE'), 100)
  copy.close()
  await createWhenFree(t, ['--data-dir', restored, '--to', url])
  // The original writes after the fork, so neither history supersedes the other.
  await createWhenFree(t, ['--data-dir', data, '--to', url])
  const again = ['backup', 'restore', '--from', url, '--data-dir', join(directory, 'again')]
  await refuses(t, again, /several clusters have backups in/)
  // Backups fail once their destination is missing.
  await rename(store, `${store} (gone)`)
  const status = ['backup', 'status', '--data-dir', data]
  while ((await runHoldfast(t, status)).code === 0) assert(performance.now() < endMs + 30_000)
})
