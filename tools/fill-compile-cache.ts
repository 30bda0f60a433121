/**
 * Fills the compile cache after `npm ci` by starting a node on an empty directory and stopping it. A node that has to
 * compile its sources starts later and holds 50 MiB more. A failure is only a warning: the first node that stops
 * cleanly fills the cache too.
 *
 * The optional argument is the entry point. The Docker image has only this file of tools/, so it imports no project file.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

const MAIN = path.join(import.meta.dirname, '..', process.argv[2] ?? 'src/cli/main.js')
const MILVUS_SDK = path.join(import.meta.dirname, '../node_modules/@zilliz/milvus2-sdk-node')
const START_MS_MAX = 20_000
const POLL_MS = 50

/** A node loads the Milvus service and the search thread on first use. */
async function searchOnce(data: string): Promise<void> {
  const endpoints = await readFile(path.join(data, 'endpoints.json'), 'utf8')
  const { milvus } = JSON.parse(endpoints) as { milvus: { host: string; port: number } }
  const address = `${milvus.host}:${milvus.port}`
  const post = async (route: string, fields: object): Promise<void> => {
    const response = await fetch(`http://${address}/v2/vectordb/${route}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ collectionName: 'warm_up', ...fields }),
    })
    const { code, message } = (await response.json()) as { code: number; message?: string }
    if (code !== 0) throw new Error(`${route} failed: ${message}`)
  }
  await post('collections/create', { dimension: 2 })
  await post('entities/search', { data: [[1, 2]] })
  if (!existsSync(MILVUS_SDK)) return
  const { MilvusClient } = await import('@zilliz/milvus2-sdk-node')
  const client = new MilvusClient({ address, logLevel: 'error' })
  try {
    await client.search({ collection_name: 'warm_up', data: [1, 2] })
  } finally {
    await client.closeConnection()
  }
}

async function startAndStop(directory: string): Promise<void> {
  const data = path.join(directory, 'data')
  const ports = ['redis', 'http', 'peer', 'milvus'].map((name) => `--${name}-port=0`)
  const node = spawn(process.execPath, [MAIN, 'start', '--data-dir', data, ...ports], { stdio: 'ignore' })
  const ended = once(node, 'exit')
  try {
    const isServing = (): boolean => existsSync(path.join(data, 'endpoints.json'))
    for (let waitedMs = 0; !isServing(); waitedMs += POLL_MS) {
      if (node.exitCode !== null) throw new Error(`the node exited with code ${node.exitCode}`)
      if (waitedMs >= START_MS_MAX) throw new Error(`the node was not ready within ${START_MS_MAX} ms`)
      await sleep(POLL_MS)
    }
    await searchOnce(data)
    node.kill('SIGTERM')
    await ended
  } finally {
    if (node.exitCode === null) node.kill('SIGKILL')
    // Windows cannot remove the directory until the process has ended.
    await ended
  }
}

const directory = await mkdtemp(path.join(tmpdir(), 'holdfast-compile-'))
try {
  await startAndStop(directory)
} catch (error) {
  console.warn(`could not fill the compile cache (the first start will be slower): ${String(error)}`)
} finally {
  await rm(directory, { recursive: true, force: true })
}
