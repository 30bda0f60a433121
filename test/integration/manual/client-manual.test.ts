import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { readEndpointsJson, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'
import { milvusAddress } from '../milvus-client.ts'

test('the examples for Redis and Milvus clients in docs/clients print what they show', async (t) => {
  const data = await temporaryDirectory(t)
  await startNodeProcess(t, data)
  const { host, port } = (await readEndpointsJson(data)).redis
  for (const name of ['redis', 'pubsub', 'scripts', 'client-caching', 'milvus']) {
    const page = readFileSync(new URL(`../../../docs/clients/${name}.md`, import.meta.url), 'utf8')
    const code = [...page.matchAll(/^```js\n(.*?)^```$/gms)].map(([, block]) => block).join('\n')
    const addressed = code
      .replaceAll('127.0.0.1:6379', `${host}:${port}`)
      .replaceAll('127.0.0.1:19530', await milvusAddress(data))
    assert.notEqual(addressed, code, `${name} would connect to a default port`)
    const shown = [...code.matchAll(/console\.log\(.*\/\/ (.*\n)/g)].map(([, line]) => line).join('')
    const options = { cwd: import.meta.dirname, encoding: 'utf8', timeout: 120_000 } as const
    const { status, stdout, stderr } = spawnSync(
      process.execPath,
      ['--input-type=module', '-e', addressed],
      options,
    )
    assert.deepEqual({ status, stdout }, { status: 0, stdout: shown }, `${name}: ${stdout}${stderr}`)
  }
})
