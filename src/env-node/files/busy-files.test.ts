import assert from 'node:assert/strict'
import { open } from 'node:fs/promises'
import { test } from 'node:test'
import { retryWhileBusy, waitForFileCalls } from './busy-files.ts'

test('a busy file is retried only on Windows, and a missing file never', async () => {
  const codes = ['EPERM', 'EBUSY', 'ENOENT', 'EIO']
  await assert.rejects(
    retryWhileBusy(() => Promise.reject(Object.assign(new Error('failed'), { code: codes.shift() }))),
    { code: process.platform === 'win32' ? 'ENOENT' : 'EPERM' },
  )
})

test('the wait for file calls ends after a background open and its close', async () => {
  let isClosed = false
  void open(import.meta.filename).then(async (file) => {
    await file.close()
    isClosed = true
  })
  await waitForFileCalls()
  assert(isClosed)
})
