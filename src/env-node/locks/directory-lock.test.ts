import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { Worker } from 'node:worker_threads'
import { StorageError } from '../../base/errors/errors.ts'
import { LOCK_FILE, LOCK_HOLDER_FILE, lockDataDirectory } from './directory-lock.ts'
import { openLockFile } from './sqlite-lock-file.ts'

const MODULE = new URL('./directory-lock.ts', import.meta.url).href

async function temporaryDirectory(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-lock-'))
  t.after(() => rm(directory, { recursive: true }))
  return directory
}

async function refusal(directory: string): Promise<StorageError> {
  const error = await lockDataDirectory(directory, process.pid).then(
    () => assert.fail('the directory was locked twice'),
    (thrown: unknown) => thrown,
  )
  assert.ok(error instanceof StorageError, String(error))
  assert.equal(error.name, 'dataDirectoryInUse')
  return error
}

type Other = { readonly pid: number; readonly answer: string; kill(): Promise<void> }

/** Starts another process that tries to take the lock, prints the result, and runs until it is killed. */
async function tryInProcess(t: TestContext, directory: string): Promise<Other> {
  const script =
    `const { lockDataDirectory } = await import(${JSON.stringify(MODULE)});` +
    `const lock = await lockDataDirectory(${JSON.stringify(directory)}, process.pid).catch((error) => error);` +
    `console.log(lock.name ?? 'held'); setInterval(() => lock, 1000)`
  const child = spawn(process.execPath, ['--input-type=module', '-e', script], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const exited = once(child, 'exit')
  const kill = async (): Promise<void> => {
    child.kill('SIGKILL')
    await exited
  }
  t.after(kill)
  const [answer] = await once(child.stdout, 'data')
  return { pid: child.pid ?? assert.fail('no process'), answer: String(answer).trim(), kill }
}

test('a directory can be locked only once until it is released', async (t) => {
  const directory = await temporaryDirectory(t)
  const lock = await lockDataDirectory(directory, process.pid)
  await refusal(directory)
  await refusal(directory)
  // Closing a file, as a copy does, would drop a POSIX lock.
  await readFile(join(directory, LOCK_FILE))
  assert.equal((await tryInProcess(t, directory)).answer, 'dataDirectoryInUse')
  lock.release()
  lock.release()
  const again = await lockDataDirectory(directory, process.pid)
  assert.equal((await stat(join(directory, LOCK_FILE))).size, 0)
  again.release()
})

test('the lock excludes the SQLite lock of releases up to 0.4, and a refused attempt leaves that lock in place', async (t) => {
  const directory = await temporaryDirectory(t)
  const lock = await lockDataDirectory(directory, process.pid)
  await readFile(join(directory, LOCK_FILE))
  const earlier = openLockFile(join(directory, LOCK_FILE))
  const lockAsEarlier = (): void => earlier.exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE')
  assert.throws(lockAsEarlier, /locked/)
  lock.release()
  lockAsEarlier()
  await refusal(directory)
  assert.equal((await tryInProcess(t, directory)).answer, 'dataDirectoryInUse')
  earlier.close()
})

test('a worker thread holds the lock against other threads until it is terminated', async (t) => {
  const directory = await temporaryDirectory(t)
  const script = `const { parentPort, workerData } = require('node:worker_threads')
    import(${JSON.stringify(MODULE)})
      .then(({ lockDataDirectory }) => lockDataDirectory(workerData, process.pid))
      .then(() => parentPort.on('message', () => {}).postMessage('held'))`
  const worker = new Worker(script, { eval: true, workerData: directory })
  t.after(() => worker.terminate())
  await once(worker, 'message')
  await refusal(directory)
  await worker.terminate()
  ;(await lockDataDirectory(directory, process.pid)).release()
})

test('the error names the process that holds the lock, and kill -9 releases the lock', async (t) => {
  const directory = await temporaryDirectory(t)
  const holder = await tryInProcess(t, directory)
  assert.equal(holder.answer, 'held')
  const error = await refusal(directory)
  assert.equal(error.message, `process ${holder.pid} uses the data directory ${directory}`)
  await holder.kill()
  const lock = await lockDataDirectory(directory, process.pid)
  lock.release()
})

test('a stale, invalid or missing holder file is harmless', async (t) => {
  const directory = await temporaryDirectory(t)
  await writeFile(join(directory, LOCK_HOLDER_FILE), '999999\n')
  const lock = await lockDataDirectory(directory, process.pid)
  await writeFile(join(directory, LOCK_HOLDER_FILE), 'nonsense')
  assert.match((await refusal(directory)).message, /^another process uses/)
  await rm(join(directory, LOCK_HOLDER_FILE))
  assert.match((await refusal(directory)).message, /^another process uses/)
  lock.release()
})

test('a missing directory, or a file in its place, is reported with its errno', async (t) => {
  const directory = await temporaryDirectory(t)
  await assert.rejects(lockDataDirectory(join(directory, 'none'), 1), { code: 'ENOENT' })
  await writeFile(join(directory, 'file'), '')
  await assert.rejects(lockDataDirectory(join(directory, 'file'), 1), { code: 'ENOTDIR' })
})
