import assert from 'node:assert/strict'
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { temporaryDirectory } from '../../../test/integration/holdfast-process.ts'
import {
  CA,
  certificatePath,
  createSecret,
  pairOf,
  updateSecret,
} from '../../../test/support/certificates/client-tls.ts'
import type { Logger } from '../../env/logger.ts'
import { ClientCertificates } from './client-certificates.ts'

const { cert, key } = pairOf('server')

function recordingLogger(lines: string[]): Logger {
  const record = (message: string, fields?: { error?: Error }): void =>
    void lines.push(`${message} ${fields?.error?.message ?? ''}`)
  const logger = { debug: record, info: record, warning: record, error: record, child: () => logger }
  return logger as unknown as Logger
}

test('certificate files from other editors and tools load, and invalid ones are rejected with the cause', async (t) => {
  const directory = await temporaryDirectory(t)
  const load = async (certFile: string | Buffer, keyFile: string | Buffer): Promise<ClientCertificates> => {
    await writeFile(join(directory, 'tls.crt'), certFile)
    await writeFile(join(directory, 'tls.key'), keyFile)
    return ClientCertificates.load({ directory, clientCaFile: null })
  }
  const windows = (text: string): string => `\uFEFF${text.replaceAll('\n', '\r\n')}`
  const utf16 = (text: string): Buffer => Buffer.from(windows(text), 'utf16le')
  const annotated = (text: string): string => `Bag Attributes\n  friendlyName: db\n${text}`
  for (const convert of [windows, utf16, annotated, () => key + cert])
    assert.equal((await load(convert(cert), convert(key))).current.cert, cert)
  assert.equal((await load(cert + CA, key)).current.cert, cert + CA)

  const encrypted = (type: 'pkcs8' | 'sec1'): string | Buffer =>
    createPrivateKey(key).export({ type, format: 'pem', cipher: 'aes-128-cbc', passphrase: 'secret' })
  const invalid: readonly (readonly [string | Buffer, string | Buffer, RegExp])[] = [
    [cert, pairOf('renewed').key, /tls\.key does not match the certificate in .*tls\.crt$/],
    [CA + cert, key, /must be the first certificate/],
    [pairOf('expired').cert, pairOf('expired').key, /tls\.crt expired on \d{4}-/],
    [cert, encrypted('pkcs8'), /tls\.key is encrypted/],
    [cert, encrypted('sec1'), /tls\.key is encrypted/],
    [new X509Certificate(cert).raw, key, /tls\.crt is not in PEM format/],
    [cert, createPrivateKey(key).export({ type: 'pkcs8', format: 'der' }), /tls\.key is not in PEM format/],
    [cert + CA.slice(0, 200), key, /tls\.crt contains an incomplete or corrupt certificate/],
    [cert, key.slice(0, 100), /tls\.key contains no complete private key/],
    [key, cert, /tls\.crt contains no certificate/],
    ['', key, /tls\.crt is empty/],
  ]
  for (const [certFile, keyFile, message] of invalid)
    await assert.rejects(load(certFile, keyFile), { name: 'invalidConfiguration', message })
  await load(cert, key)
  await assert.rejects(
    ClientCertificates.load({ directory, clientCaFile: certificatePath('client.crt') }),
    /contains no root/,
  )
  t.mock.timers.enable({ apis: ['Date'], now: 0 })
  await assert.rejects(load(cert, key), /tls\.crt is not valid before/)
})

test('a changed certificate and key load once stable and valid; each failure and the expiry are logged once', async (t) => {
  const directory = await createSecret(join(await temporaryDirectory(t), 'tls'), { cert, key })
  const certificates = await ClientCertificates.load({ directory, clientCaFile: null })
  const lines: string[] = []
  const poll = async (): Promise<boolean[]> => {
    const results: boolean[] = []
    for (let count = 0; count < 3; count++) results.push(await certificates.poll(recordingLogger(lines)))
    return results
  }
  const assertLogged = (pattern: RegExp): void => {
    assert.equal(lines.length, 1, lines.join('\n'))
    assert.match(lines.pop() ?? '', pattern)
  }
  const renewed = pairOf('renewed')
  assert.deepEqual([await poll(), lines], [[false, false, false], []])

  await updateSecret(directory, { cert: renewed.cert, key })
  assert.deepEqual(await poll(), [false, false, false])
  assertLogged(/keeping the previous ones.*does not match/)
  await rm(join(directory, '..data', 'tls.key'))
  assert.deepEqual(await poll(), [false, false, false])
  assertLogged(/keeping the previous ones.*cannot read .*tls\.key/)
  assert.deepEqual(certificates.current, { cert, key })

  await updateSecret(directory, renewed)
  assert.deepEqual(await poll(), [false, true, false])
  assertLogged(/reloaded/)
  assert.deepEqual(certificates.current, renewed)

  const endMs = new X509Certificate(renewed.cert).validToDate.getTime()
  t.mock.timers.enable({ apis: ['Date'], now: endMs - 1_000 })
  await poll()
  assertLogged(/expires soon/)
  t.mock.timers.tick(2_000)
  await poll()
  assertLogged(/has expired/)
})
