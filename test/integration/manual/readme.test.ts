import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { bucketOf } from '../../../src/collections/sharding.ts'
import {
  readEndpointsJson,
  runHoldfast,
  startHoldfast,
  startNodeProcess,
  temporaryDirectory,
} from '../holdfast-process.ts'
import { milvusAddress } from '../milvus-client.ts'

/** The tenant's bucket is in the second group, and the queue in the first. */
const TENANT = ['acme', 'zenith', 'umbra', 'nadir'].find((name) => bucketOf(name) >= 8) ?? assert.fail()

function withTenant(program: string): string {
  return program
    .replace(/'(posts|announcements)'/g, "'sharded_$1'")
    .replace('schema: {', "shardBy: 'tenant', schema: { tenant: 'string',")
    .replace("['slug']", "[['tenant', 'slug']]")
    .replace(/\{ (slug: 'tomatoes'|id \})/g, `{ tenant: '${TENANT}', $1`)
    .replace('[job.data.id]', '[job.data]')
}

test('the examples of the README print what they show, the first also after its one-line change to connect(), and with shardBy on two groups', async (t) => {
  const readme = readFileSync(new URL('../../../README.md', import.meta.url), 'utf8')
  const examples = [...readme.matchAll(/^```js\n(.*?)^```$/gms)].map(([, code = '']) => code)
  const [cwd, data] = [await temporaryDirectory(t), await temporaryDirectory(t)]
  await startNodeProcess(t, data)
  const { host, port } = (await readEndpointsJson(data)).redis
  const connected = (examples[0] ?? assert.fail())
    .replace('{ open }', '{ connect }')
    .replace(/open\(.*?\)/, `connect('holdfast://${host}:${port}', { strict: true })`)
  assert.equal((await runHoldfast(t, ['cluster', 'add-group', '--wait', '--data-dir', data])).code, 0)
  for (const example of [...examples, connected, withTenant(examples[0] ?? ''), withTenant(connected)]) {
    const program = example
      .replace(
        /from '(.*)'/g,
        (_all, name: string) =>
          `from '${import.meta.resolve(name === 'holdfast' ? '../../../src/index.ts' : name)}'`,
      )
      .replace('127.0.0.1:19530', await milvusAddress(data))
    const shown = [...example.matchAll(/console\.log\(.*\/\/ (.*\n)/g)].map(([, line]) => line).join('')
    const { status, stdout, stderr } = spawnSync(process.execPath, ['--input-type=module', '-e', program], {
      cwd,
      encoding: 'utf8',
      timeout: 120_000,
    })
    assert.deepEqual({ status, stdout }, { status: 0, stdout: shown }, stderr)
  }
})

test("the README's wrong delete removes the demo's products, and its restore brings them back", async (t) => {
  const readme = readFileSync(new URL('../../../README.md', import.meta.url), 'utf8')
  const row = readme.split('\n').find((line) => line.startsWith('| [A wrong delete]')) ?? assert.fail()
  const [snapshot, remove, restore, query] = [...row.matchAll(/`holdfast (.*?)`/g)].map(([, line]) => line)
  const data = await temporaryDirectory(t)
  const run = async (line = ''): Promise<string> => {
    const words = [...line.matchAll(/"(.*?)"|\S+/g)].map(([word, quoted]) => quoted ?? word)
    const { code, out, err } = await runHoldfast(t, [...words, '--data-dir', data])
    assert.equal(code, 0, err)
    return out
  }
  const demo = startHoldfast(t, ['demo', '--nodes=1', '--random-ports', '--sample-data', '--data-dir', data])
  try {
    await demo.waitForOutput(/Stop: +Ctrl-C/)
    await run(snapshot)
    await run(remove)
    assert.doesNotMatch(await run(query), /jacket/)
    await run(restore)
    assert.match(await run(query), /red wool jacket/)
  } finally {
    demo.kill('SIGTERM')
    await demo.exited
  }
})
