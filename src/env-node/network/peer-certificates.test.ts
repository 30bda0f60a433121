import assert from 'node:assert/strict'
import { copyFile, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { temporaryDirectory } from '../../../test/integration/holdfast-process.ts'
import { PeerCertificates } from './peer-certificates.ts'

const folderOf = (name: string): string =>
  fileURLToPath(new URL(`../../../test/support/certificates/${name}`, import.meta.url))

test('renewed files are loaded once they are valid; until then the previous ones stay in use', async (t) => {
  const directory = await temporaryDirectory(t)
  const copy = (folder: string, name: string): Promise<void> =>
    copyFile(join(folderOf(folder), name), join(directory, name))
  for (const name of ['ca.crt', 'tls.crt', 'tls.key']) await copy('node', name)
  const faults: string[] = []
  const certificates = new PeerCertificates(directory, (error) => faults.push(String(error)))
  const first = certificates.read()
  assert.deepEqual(faults, [])

  const changes: readonly (readonly [RegExp, () => Promise<void>])[] = [
    [/key values mismatch|not signed/i, () => copy('stranger', 'tls.crt')],
    [/not signed by a CA/, () => copy('stranger', 'tls.key')],
    [/PEM/, () => writeFile(join(directory, 'ca.crt'), `${first.ca}-----BEGIN CERTIFICATE-----\nMII`)],
    [/cannot be read/, () => rm(join(directory, 'tls.crt'))],
  ]
  for (const [expected, change] of changes) {
    await change()
    assert.deepEqual(certificates.read(), first)
    assert.match(faults.pop() ?? '', expected)
  }
  for (const name of ['ca.crt', 'tls.crt', 'tls.key']) await copy('stranger', name)
  assert.equal(certificates.read().cert, await readFile(join(folderOf('stranger'), 'tls.crt'), 'utf8'))
  assert.deepEqual(faults, [])
})
