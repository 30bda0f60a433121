/** Damage to stored backups, as an operator meets it: real nodes, the CLI and a directory as the store. */
import assert from 'node:assert/strict'
import { chownSync, globSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import type { Manifest } from '../../../src/server/backup/format/manifest.ts'
import { readEndpointsJson, runHoldfast, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'
import { until, withNode } from '../indexed-notes.ts'

const NOBODY = 65_534

async function prepare(t: TestContext, isScheduled: boolean) {
  const root = await temporaryDirectory(t)
  const [data, store] = [join(root, 'data'), join(root, 'store')]
  mkdirSync(store)
  const flags = isScheduled ? ['--backup-to', store, '--backup-keep', '4m', '--backup-interval', '1h'] : []
  await startNodeProcess(t, data, flags)
  await withNode(data, (db) =>
    Promise.all(Array.from({ length: 500 }, (_, at) => db.keys.set(`k${at}`, `${Math.sin(at)}`))),
  )
  const newest = (): Manifest =>
    JSON.parse(
      readFileSync(globSync(join(store, 'backups/*')).sort().at(-1) ?? '', 'utf8').split('\n')[0] ?? '',
    )
  return {
    root,
    data,
    store,
    newest,
    fullRun: (): string => join(store, 'runs', newest().groups[1]?.runs[0]?.id ?? assert.fail()),
    onStore: (...words: string[]) => runHoldfast(t, ['backup', ...words, '--from', store]),
    onNode: (...words: string[]) => runHoldfast(t, [...words, '--data-dir', data]),
  }
}

test('a backup after the loss of a run is full, and the list marks the damaged one', async (t) => {
  const { root, data, store, newest, fullRun, onStore, onNode } = await prepare(t, false)
  await onNode('backup', 'create', '--to', store)
  const damaged = newest().name
  rmSync(fullRun(), { recursive: true })
  await withNode(data, (db) => db.keys.set('later', 'x'))
  const created = await onNode('backup', 'create', '--to', store)
  assert.match(created.out, /written \(full\).*\n {2}the previous backup is DAMAGED: runs\/.* it is missing/)
  const { code, out, err } = await onStore('list')
  assert.equal(code, 0)
  assert.match(out, new RegExp(`^${damaged}.* DAMAGED\n${newest().name}.* \\d+s +yes$`, 'm'))
  assert.match(err, /^damage found at .*: runs\/.* it is missing\n$/)
  assert.equal((await onStore('restore', '--data-dir', join(root, 'restored'))).code, 0)
})

test('the cluster reports what backup verify found on every node, and replaces the backup', async (t) => {
  const { root, data, newest, fullRun, onStore, onNode } = await prepare(t, true)
  const { peer, http } = await readEndpointsJson(data)
  const follower = join(root, 'follower')
  await startNodeProcess(t, follower, [
    '--node-id',
    'follower',
    '--join',
    `${peer.host}:${peer.port}`,
    '--backup-to',
    join(root, 'store'),
  ])
  const get = async (path: string) => (await fetch(`http://${http.host}:${http.port}${path}`)).text()
  const proof = async () => JSON.parse(await get('/status')).backup.proof
  await until('the first backup has a proof', async () => (await proof()) !== undefined)
  assert.match(
    (await onNode('doctor')).out,
    /^backups: every object of the newest backup, .* was read within the last \d+s$/m,
  )

  const damaged = newest().name
  const [chunk = ''] = globSync(join(fullRun(), '*'))
  writeFileSync(chunk, readFileSync(chunk).reverse())
  assert.equal((await onStore('verify')).code, 1)
  await until('a sound backup follows', async () => {
    const { backup, isDamaged, damagedBackups } = await proof()
    return backup !== damaged && !isDamaged && damagedBackups === 1
  })
  assert.equal((await onStore('verify')).code, 0)
  for (const directory of [data, follower]) {
    const { code, out } = await runHoldfast(t, ['backup', 'status', '--data-dir', directory])
    assert.equal(code, 0)
    assert.match(out, /^proof: every object .*\n {2}1 retained backup is damaged: runs\/.* SHA-256/m)
  }
  assert.match(await get('/metrics'), /^holdfast_backup_damaged_backups\S* 1$/m)
  await until('the alert fires', async () => (await get('/status')).includes('HoldfastBackupStoreLostData'))
  assert.match((await onNode('doctor')).out, /HoldfastBackupStoreLostData[^]*1 retained backup is damaged/)

  assert.equal((await onStore('delete', damaged)).code, 0)
  await until('the damage is gone', async () => (await proof()).damage === null)
})

test('a verification clears the damage of a repaired object, and leaves its record to the owner of the store', async (t) => {
  const { store, fullRun, onStore, onNode } = await prepare(t, false)
  await onNode('backup', 'create', '--to', store)
  if (process.getuid?.() === 0) chownSync(store, NOBODY, NOBODY)
  const [chunk = ''] = globSync(join(fullRun(), '*'))
  const bytes = readFileSync(chunk)
  rmSync(chunk)
  assert.deepEqual([(await onStore('verify')).code, (await onStore('list')).code], [1, 1])
  assert.equal(statSync(join(store, 'proof')).uid, statSync(store).uid)
  writeFileSync(chunk, bytes)
  assert.equal((await onStore('verify')).code, 0)
  const [{ damage, provenMs, madeMs }] = JSON.parse((await onStore('list', '--json')).out)
  assert(damage === null && provenMs > madeMs)
})
