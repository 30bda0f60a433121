/** Tests node selection only. No test here connects to anything but its own servers. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer as createHttpServer } from 'node:http'
import { type AddressInfo, createServer, type Server } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, beforeEach, describe, test } from 'node:test'
import { STATUS } from '../../../test/support/node-status.ts'
import { makeNodeId } from '../../base/ids.ts'
import { LOCK_HOLDER_FILE } from '../../env-node/locks/directory-lock.ts'
import { writeEndpoints } from '../../runtime/endpoints-file.ts'
import { findNode } from '../find-node.ts'
import type { NodeFlags } from '../node-flags.ts'
import { findCandidates } from './candidates.ts'

const root = mkdtempSync(join(tmpdir(), 'holdfast-target-'))
after(() => rmSync(root, { recursive: true }))

async function addNode(directory: string, port: number, pid = process.pid): Promise<void> {
  const http = { host: '127.0.0.1', port }
  mkdirSync(directory, { recursive: true })
  await writeEndpoints(directory, {
    nodeId: makeNodeId(`n${port}`),
    pid,
    http,
    redis: http,
    peer: http,
    milvus: null,
  })
}

async function select(flags: NodeFlags, environment: Record<string, string> = {}): Promise<string> {
  const [{ http }] = await findCandidates(flags, { environment })
  return `${http?.host}:${http?.port}`
}

describe('selecting a node', () => {
  // Restore the working directory afterwards, because unit test files share a process.
  const original = process.cwd()
  beforeEach(() => process.chdir(mkdtempSync(join(root, 'cwd-'))))
  after(() => process.chdir(original))

  test('the order of precedence is flags, environment, default directories, default port', async () => {
    assert.equal(await select({}), '127.0.0.1:9091')
    await addNode('holdfast-data', 1)
    await addNode('two', 2)
    await addNode('three', 3)
    assert.equal(await select({}, { HOLDFAST_MAX_MEMORY: 'irrelevant' }), '127.0.0.1:1')
    const environment = { HOLDFAST_DATA_DIR: 'two' }
    assert.equal(await select({}, environment), '127.0.0.1:2')
    assert.equal(await select({ dataDir: 'three' }, { ...environment, HOLDFAST_ADDRESS: '?' }), '127.0.0.1:3')
    assert.equal(await select({ dataDir: 'three', http: 'n4' }, environment), 'n4:9091')
  })

  test("another node's configuration file does not select the node in the working directory", async () => {
    await addNode('holdfast-data', 1)
    writeFileSync('h.yaml', 'node-id: n2\nhost: 0.0.0.0\nadvertise-host: n2.example\n')
    assert.equal(await select({ config: 'h.yaml' }), 'n2.example:9091')
  })

  test('a stopped or starting node causes an error instead of a fallback to default ports', async () => {
    mkdirSync('data')
    writeFileSync('h.yaml', 'data-dir: data\n')
    for (const flags of [{ config: 'h.yaml' }, { dataDir: 'data' }, { dataDir: 'misspelled' }])
      await assert.rejects(select(flags), /no node is running in/)
    writeFileSync(join('data', LOCK_HOLDER_FILE), `${process.pid}\n`)
    await assert.rejects(select({ dataDir: 'data' }), /process \d+\) is not serving yet/)
  })

  test('a killed demo node is listed after the running ones', async () => {
    await addNode('holdfast-demo/n1', 1, 2 ** 30)
    await addNode('holdfast-demo/n2', 2)
    const [first, second] = await findCandidates({}, { environment: {} })
    assert.equal(first.http?.port, 2)
    assert.match(second?.who ?? '', /^node n1 \(.*, pid 1073741824, not running\)$/)
  })

  test('a discovered port that belongs to another cluster is rejected', async (t) => {
    const listen = async (server: Server): Promise<number> => {
      await once(server.listen(0, '127.0.0.1'), 'listening')
      t.after(() => server.close())
      return (server.address() as AddressInfo).port
    }
    const port = await listen(
      createServer((socket) => socket.once('data', () => socket.end('+cluster_id:other\r\n'))),
    )
    const nodes = STATUS.nodes.map((node) => ({ ...node, redis: { host: '127.0.0.1', port } }))
    const http = await listen(
      createHttpServer((_, response) => response.end(JSON.stringify({ ...STATUS, nodes }))),
    )
    await assert.rejects(
      findNode({ address: `127.0.0.1:${http}` }, { environment: {} }),
      /not part of the same cluster/,
    )
  })
})
