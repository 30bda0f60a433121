/**
 * Fills the compile cache after `npm ci` by starting a node on an empty directory and stopping it. A node that has to
 * compile its sources starts later and holds 50 MiB more. A failure is only a warning: the first node that stops
 * cleanly fills the cache too.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

const MAIN = path.join(import.meta.dirname, '../src/cli/main.js')
const MILVUS_SDK = path.join(import.meta.dirname, '../node_modules/@zilliz/milvus2-sdk-node')
const START_MS_MAX = 20_000
const POLL_MS = 50

/** A node loads the Milvus service and the search thread on first use. */
async function searchOnce(data: string): Promise<void> {
  const { withClients } = await import('../test/compatibility/fixtures/clients.ts')
  await withClients(data, async (_redis, milvus) => {
    await milvus.createCollection({ collection_name: 'warm_up', dimension: 2 })
    await milvus.search({ collection_name: 'warm_up', data: [1, 2] })
  })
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
    if (existsSync(MILVUS_SDK)) await searchOnce(data)
    node.kill('SIGTERM')
    await ended
  } finally {
    if (node.exitCode === null) node.kill('SIGKILL')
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
