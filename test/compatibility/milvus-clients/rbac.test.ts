/** pymilvus manages users and roles on a real node. setup.sh installs it. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { startMilvusNode } from '../../integration/milvus-client.ts'

const pathOf = (name: string): string => fileURLToPath(new URL(name, import.meta.url))

test('pymilvus creates users, grants and revokes privileges, and changes passwords', async (t) => {
  const { address } = await startMilvusNode(t, ['--password', 'secret'])
  const python = pathOf('../../../.programs/python-clients/bin/python')
  const { stdout } = await promisify(execFile)(python, [pathOf('pymilvus_rbac.py'), address, 'root:secret'])
  assert.equal(stdout, 'ok\n')
})
