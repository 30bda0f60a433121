/** `--restore-on-corruption` with real processes and a directory as the object store. */
import assert from 'node:assert/strict'
import { existsSync, globSync } from 'node:fs'
import { cp, mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { followArchive } from '../../../src/cli/backup/follow-archive.ts'
import type { CommandContext } from '../../../src/cli-support/command-context.ts'
import { open } from '../../../src/index.ts'
import { withSource } from '../../../src/runtime/restore/open-source.ts'
import { manifestObject } from '../../../src/server/backup/format/backup-objects.ts'
import { decodeManifest, encodeManifest } from '../../../src/server/backup/format/manifest.ts'
import { withClients } from '../../compatibility/fixtures/clients.ts'
import { APP, checkUsers, writeBaseUsers, writeTailUsers } from '../../compatibility/fixtures/users.ts'
import { connectResp } from '../../faults/nemesis/resp-connection.ts'
import {
  type HoldfastProcess,
  readEndpointsJson,
  runHoldfast,
  startNodeProcess,
  temporaryDirectory,
} from '../holdfast-process.ts'

const RESTORED = /restored a backup after corruption/

async function call(data: string, ...words: readonly string[]): Promise<unknown> {
  const connection = await connectResp((await readEndpointsJson(data)).redis)
  try {
    return await connection.call(...words)
  } finally {
    connection.close()
  }
}

async function prepare(
  t: TestContext,
): Promise<{ data: string; store: string; start: () => Promise<HoldfastProcess> }> {
  const directory = await temporaryDirectory(t)
  const [data, store] = [join(directory, 'data'), join(directory, 'store')]
  await mkdir(store)
  // A node whose data has users starts only with a password, or with the last flag.
  const flags = ['--node-id', 'solo', '--backup-to', store, '--restore-on-corruption', '--allow-no-password']
  return { data, store, start: () => startNodeProcess(t, data, flags) }
}

/** Retries while a scheduled backup is in progress. */
async function backUp(t: TestContext, data: string): Promise<void> {
  for (;;) {
    const { code, err } = await runHoldfast(t, ['backup', 'create', '--full', '--data-dir', data])
    if (code === 0) return
    assert.match(err, /backupInProgress/)
  }
}

/** Kills the node and flips a bit in an acknowledged WAL entry that is not the last one. */
async function corruptWal(data: string, node: HoldfastProcess): Promise<void> {
  await call(data, 'SET', 'k', 'the value to corrupt')
  for (let at = 0; at < 5; at++) await call(data, 'SET', 'later', String(at))
  node.kill('SIGKILL')
  await node.exited
  await corruptEntry(data)
}

async function corruptEntry(data: string): Promise<void> {
  for (const path of globSync(join(data, 'log', '*.segment'))) {
    const bytes = await readFile(path)
    const at = bytes.indexOf('the value to corrupt')
    if (at >= 0) await writeFile(path, bytes.fill(0, at, at + 1))
  }
}

/**
 * Waits until the node has logged `pattern` and serves again. Both are checked, because the node may serve briefly before it
 * detects the corruption.
 */
async function untilServingAfter(node: HoldfastProcess, data: string, pattern: RegExp): Promise<void> {
  while (!pattern.test(node.err()) || !existsSync(join(data, 'endpoints.json'))) await setTimeout(50)
}

const OPTIONS = { timeout: 120_000 }

test(
  'after WAL corruption, the node restores its newest intact backup, quarantines the old data and reports the data loss',
  OPTIONS,
  async (t) => {
    const { data, store, start } = await prepare(t)
    let node = await start()
    await call(data, 'SET', 'k', 'in the intact backup')
    await withClients(data, writeBaseUsers)
    await withClients(data, writeTailUsers)
    await backUp(t, data)
    const objects = (): readonly string[] => globSync(join(store, '**', 'runs', '*', '*'))
    const intact = objects()
    await call(data, 'SET', 'k', 'in the corrupt backup')
    await call(data, 'ACL', 'DELUSER', APP.username)
    await backUp(t, data)
    for (const path of objects()) if (!intact.includes(path)) await writeFile(path, 'garbage')
    await corruptWal(data, node)

    node = await start()
    await untilServingAfter(node, data, RESTORED)
    assert.match(node.err(), /the backup is corrupt; trying an older one/)
    assert.doesNotMatch(node.err(), /fatal error|\\n +at /)
    assert.equal(await call(data, 'GET', 'k'), 'in the intact backup')
    await checkUsers(data)
    assert.equal((await readEndpointsJson(data)).nodeId, 'solo')
    const { out } = await runHoldfast(t, ['quarantine', 'list', data])
    t.diagnostic(out)
    assert.match(
      out,
      /evidence\/data-\S+ .*corrupt; restored backup \S+; writes from 2\S+Z to 2\S+Z are lost/,
    )
    assert.equal(globSync(join(data, 'evidence', '*', 'identity')).length, 1)

    // A missing engine makes the startup itself fail. The restore must work even if the new cluster has no backup of its own yet.
    node.kill('SIGKILL')
    await node.exited
    await rm(join(data, 'engines', 'group-1'), { recursive: true })
    node = await start()
    assert.match(node.err(), RESTORED)
    assert.equal(await call(data, 'GET', 'k'), 'in the intact backup')
  },
)

test('a backup without a cut is restored only with the consent of the operator', OPTIONS, async (t) => {
  const { data, store, start } = await prepare(t)
  const db = await open({ dataDir: data, settings: { 'node-id': 'solo' } })
  await db.tables.create('rows', {})
  const { name } = await db.backup({ to: store })
  await db.close()
  const path = join(store, manifestObject(name))
  const manifest = decodeManifest(await readFile(path), store, manifestObject(name))
  await writeFile(path, encodeManifest({ ...manifest, isConsistent: false }, null))
  const expect = async (code: number, pattern: RegExp, ...args: string[]): Promise<void> => {
    const result = await runHoldfast(t, ['backup', ...args, '--from', store])
    assert.equal(result.code, code, result.err)
    assert.match(result.err, pattern)
  }
  const [refused, warned] = [/consistent cut.*--allow-inconsistent/s, /warning: .*consistent cut/]
  const restore = ['restore', '--data-dir', `${data}-restored`]
  await expect(1, refused, ...restore)
  await expect(0, warned, ...restore, '--allow-inconsistent')

  // A refused promotion leaves the directory of a stopped standby.
  const standby = {
    dataDir: `${data}-standby`,
    url: pathToFileURL(store).href,
    keyFile: null,
    clusterId: manifest.clusterId,
    nodeId: null,
  }
  const context = { processId: process.pid, writeError: (_text) => {} } as CommandContext
  await assert.rejects(
    withSource(standby.url, null, (source) => followArchive({ ...standby, source }, context, {})),
    refused,
  )
  await expect(0, warned, 'promote', '--data-dir', standby.dataDir, '--allow-inconsistent')

  const first = await startNodeProcess(t, data)
  await expect(0, warned, 'restore', '--name', name, '--table=rows', '--to=copy', '--data-dir', data)
  await corruptWal(data, first)
  const node = await start()
  await untilServingAfter(node, data, /no backup was restored|restored a backup/)
  assert.match(node.err(), /consistent cut.*no backup was restored/)
})

test('without a usable backup nothing is replaced', OPTIONS, async (t) => {
  const { data, store, start } = await prepare(t)
  await corruptWal(data, await start())
  await rm(store, { recursive: true })
  await mkdir(store)
  const node = await start()
  await untilServingAfter(node, data, /no backup was restored/)
  assert.ok(!existsSync(join(data, 'evidence')) && !existsSync(join(data, 'fallback.tmp')))
  assert.match(JSON.stringify(await call(data, 'GET', 'k').catch(String)), /corrupt/)
})

test('a copy restores its own history, although its original has newer backups', OPTIONS, async (t) => {
  const { data, store, start } = await prepare(t)
  const original = `${data}-original`
  const save = async (dataDir: string, value: string): Promise<void> => {
    const db = await open({ dataDir, settings: { 'node-id': 'solo' } })
    try {
      await db.keys.set('k', 'the value to corrupt')
      await db.keys.set('k', value)
      await db.backup({ to: store })
    } finally {
      await db.close()
    }
  }
  const restoredValue = async (): Promise<unknown> => {
    await rm(join(data, 'engines', 'group-1'), { recursive: true })
    await corruptEntry(data)
    const node = await start()
    await untilServingAfter(node, data, RESTORED)
    const value = await call(data, 'GET', 'k')
    node.kill('SIGTERM')
    await node.exited
    return value
  }
  await save(original, 'shared')
  await cp(original, data, { recursive: true })
  // After this restore, the original's history is one of the node's earlier ones.
  assert.equal(await restoredValue(), 'shared')
  await save(data, 'restored')
  await rename(data, `${data}-restored`)
  await cp(`${data}-restored`, data, { recursive: true })
  await save(data, 'branch')
  await save(original, 'original')
  assert.equal(await restoredValue(), 'branch')
})
