import assert from 'node:assert/strict'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { removeTreeSync } from './remove-tree.ts'

const failWith = (code: string) => (): never => {
  throw Object.assign(new Error(code), { code })
}

test('a removal starts again if a file has appeared meanwhile', (t) => {
  const directory = fs.mkdtempSync(join(tmpdir(), 'remove-tree-'))
  fs.writeFileSync(join(directory, 'late'), '')
  t.mock.method(fs, 'rmSync', failWith('ENOTEMPTY'), { times: 2 })
  removeTreeSync(directory)
  assert(!fs.existsSync(directory))
})

test('a removal reports other errors at once, and a directory that keeps filling after ten attempts', (t) => {
  for (const [code, attempts] of Object.entries({ EACCES: 1, ENOTEMPTY: 10 })) {
    const { mock } = t.mock.method(fs, 'rmSync', failWith(code))
    assert.throws(() => removeTreeSync('unused'), { code })
    assert.equal(mock.callCount(), attempts)
    mock.restore()
  }
})
