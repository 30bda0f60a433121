/** Runs the configuration of docs/operations/first-cluster.md on three loopback addresses. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { copyFile, mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { connectResp } from '../../faults/nemesis/resp-connection.ts'
import { readEndpointsJson, runHoldfast, startHoldfast, temporaryDirectory } from '../holdfast-process.ts'

const PAGE = fileURLToPath(new URL('../../../docs/operations/first-cluster.md', import.meta.url))
const run = promisify(execFile)
/** The peer port stays as documented, because nothing else listens on these addresses. */
const OTHER_PORTS = ['redis-port', 'milvus-port', 'http-port'].flatMap((name) => [`--${name}`, '0'])

// Only Linux has all of 127.0.0.0/8.
test('three hosts use the documented configuration', { skip: process.platform !== 'linux' }, async (t) => {
  const directory = await temporaryDirectory(t)
  const passwordFile = join(directory, 'password')
  await writeFile(passwordFile, 'of the page\n')
  const page = await readFile(PAGE, 'utf8')
  const [all, secured] = blocksOf(page, 'yaml')
  assert.ok(all !== undefined && secured !== undefined)
  const [makeAuthority, makeCertificate] = blocksOf(page, 'sh').filter((text) => text.startsWith('openssl'))
  assert.ok(makeAuthority !== undefined && makeCertificate !== undefined)
  await run('sh', ['-ec', makeAuthority], { cwd: directory })
  const network = `127.77.${1 + (process.pid % 250)}.`
  const start = async (number: number): Promise<string> => {
    const data = join(directory, `n${number}`)
    const file = join(directory, `n${number}.yaml`)
    const certificates = join(directory, `peers-${number}`)
    await mkdir(certificates)
    await copyFile(join(directory, 'ca.crt'), join(certificates, 'ca.crt'))
    await run('sh', ['-ec', makeCertificate.replaceAll(' ca.', ' ../ca.').replace('=n1', `=n${number}`)], {
      cwd: certificates,
    })
    const text = (all + secured)
      .replace('/etc/holdfast/peers', certificates)
      .replace('node-id: n1', `node-id: n${number}`)
      .replace('host: 10.0.0.1', `host: 10.0.0.${number}`)
      .replaceAll('10.0.0.', network)
      .replace('/var/lib/holdfast', data)
      .replace('/etc/holdfast/password', passwordFile)
    await writeFile(file, text)
    await startHoldfast(t, ['start', '--config', file, ...OTHER_PORTS]).waitForOutput(/is serving/)
    return data
  }
  const [, , third] = await Promise.all([start(1), start(2), start(3)])
  const flags = ['--config', join(directory, 'n1.yaml')]
  const endMs = performance.now() + 30_000
  for (;;) {
    const { code, out, err } = await runHoldfast(t, ['doctor', ...flags])
    if (code === 0) break
    assert.ok(performance.now() < endMs, out + err)
  }
  const client = await connectResp((await readEndpointsJson(third)).redis)
  await client.call('AUTH', 'of the page')
  assert.equal(await client.call('SET', 'greeting', 'hello'), 'OK')
  client.close()

  const untrusted = startHoldfast(t, [
    'start',
    ...['--data-dir', join(directory, 'stranger'), '--join', `${network}1:7400`, '--host', `${network}9`],
    ...['--password', 'of the page', ...OTHER_PORTS],
  ])
  await untrusted.waitForOutput(/no node of the cluster to join answers/, 'err')
  const { out } = await runHoldfast(t, ['status', ...flags])
  assert.doesNotMatch(out, /stranger|\.9:/)
})

function blocksOf(page: string, language: string): readonly string[] {
  return [...page.matchAll(new RegExp(`\`\`\`${language}\\n([^]*?)\`\`\``, 'g'))].map(
    ([, text]) => text as string,
  )
}
