/** A collection without a vector field, as the tools and a Milvus client see it. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { MilvusClient } from '@zilliz/milvus2-sdk-node'
import { runProgram } from '../../../src/cli/program.ts'
import { open } from '../../../src/index.ts'
import { temporaryDirectory } from '../holdfast-process.ts'

const USERS = { schema: { email: 'string' }, indexes: ['email'], unique: ['email', ['email', 'id']] } as const
const ROWS = [
  { id: 1, email: 'a@example.com' },
  { id: 2, email: 'b@example.com' },
]

test('a collection without vectors is exported, imported, browsed and described', async (t) => {
  const directory = await temporaryDirectory(t)
  const [dataDir, exported] = [join(directory, 'data'), join(directory, 'export')]
  const run = async (...words: string[]): Promise<string> => {
    const output: string[] = []
    const write = (text: string): void => void output.push(text)
    const context = {
      environment: { XDG_STATE_HOME: directory },
      processId: process.pid,
      exit: () => assert.fail('exit'),
    }
    assert.equal(
      await runProgram([...words, '--data-dir', dataDir], { ...context, write, writeError: write }),
      0,
      output.join(''),
    )
    return output.join('')
  }
  const db = await open({ dataDir, listen: { redis: 0, milvus: 0, http: 0 }, onLog: () => {} })
  const client = new MilvusClient({ address: `127.0.0.1:${db.endpoints.milvus?.port}` })
  try {
    await (await db.tables.create('users', USERS)).insert(ROWS)
    await run('export', 'table', 'users', '--to', exported)
    await run('import', exported, '--table', 'copy')
    assert.deepEqual(await db.tables.get('copy', USERS).query({ limit: 5 }), ROWS)
    const copy = db.tables.get('copy')
    await assert.rejects(copy.insert([{ ...ROWS[0], id: 3 }]), { code: 'uniqueViolation' })
    assert.deepEqual(await copy.listIndexes(), await db.tables.get('users').listIndexes())
    assert.match(await run('tables', 'describe', 'copy'), /email/)
    const page = await fetch(`http://127.0.0.1:${db.endpoints.http?.port}/data/api/rows?collection=copy`)
    assert.match(await page.text(), /b@example\.com/)

    const collection_name = 'copy'
    const { schema } = await client.describeCollection({ collection_name })
    assert.deepEqual(
      schema.fields.map(({ name }) => name),
      ['id', 'email'],
    )
    const { data } = await client.query({ collection_name, filter: 'id == 2', output_fields: ['email'] })
    assert.equal(data[0]?.['email'], 'b@example.com')
  } finally {
    await client.closeConnection()
    await db.close()
  }
})
