import assert from 'node:assert/strict'
import { mkdtemp, readFile, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Endpoints, writeEndpoints } from './endpoints-file.ts'

test('the endpoints are written once a full disk has space', {
  skip: process.platform !== 'linux',
}, async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-endpoints-'))
  t.after(() => rm(directory, { recursive: true }))
  const file = join(directory, 'endpoints.json')
  await symlink('/dev/full', `${file}.tmp`)
  await Promise.all([
    writeEndpoints(directory, { pid: 7 } as Endpoints),
    sleep(50).then(() => rm(`${file}.tmp`)),
  ])
  assert.deepEqual(JSON.parse(await readFile(file, 'utf8')), { pid: 7 })
})
