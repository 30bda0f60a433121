import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { connect, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { shortenDirectory } from './socket-path.ts'

for (const platform of new Set([process.platform, 'darwin']))
  test(`a socket works in a directory with a long path, as on ${platform}`, async (t) => {
    const root = mkdtempSync(join(tmpdir(), 'holdfast-test-'))
    t.after(() => rmSync(root, { recursive: true }))
    const directory = join(root, '数'.repeat(40))
    mkdirSync(directory)
    const [listening, dialling] = [
      shortenDirectory(directory, platform),
      shortenDirectory(directory, platform),
    ]
    const server = createServer((accepted) => accepted.end('hello')).listen(join(listening.path, 'socket'))
    await once(server, 'listening')
    const socket = connect(join(dialling.path, 'socket'))
    dialling.close()
    assert(!existsSync(dialling.path))
    assert.equal(await text(socket), 'hello')
    assert.deepEqual(readdirSync(directory), ['socket'])
    await once(server.close(), 'close')
    listening.close()
  })
