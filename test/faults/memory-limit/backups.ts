/**
 * Incremental backups of a large cluster, on three nodes with limited memory. After a million changed keys, the backup must scan no
 * group. After the loss of the node that took it, the next backup must upload at most twice what changed.
 *
 *   node test/faults/memory-limit/backups.ts [--limit-mib 1024] [--keys 2500000] [--changed 1000000] [--value-bytes 850]
 */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import type { FinishedBackup } from '../../../src/server/backup/service/backup-status.ts'
import { connectResp } from '../nemesis/resp-connection.ts'
import { LimitedCluster, MIB } from './limited-cluster.ts'

const BATCH_KEYS = 200
const WRITERS = 4
/** The share of `--changed` that is written between the second backup and the loss of its node. */
const LATER_SHARE = 0.02

const { values } = parseArgs({
  options: {
    'limit-mib': { type: 'string', default: '1024' },
    keys: { type: 'string', default: '2500000' },
    changed: { type: 'string', default: '1000000' },
    'value-bytes': { type: 'string', default: '850' },
  },
})
const [keys, changed, valueBytes] = [values.keys, values.changed, values['value-bytes']].map(Number) as [
  number,
  number,
  number,
]
const root = mkdtempSync(join(tmpdir(), 'holdfast-backups-'))
mkdirSync(join(root, 'store'))
const url = pathToFileURL(join(root, 'store')).href
const cluster = new LimitedCluster(root, 3, Number(values['limit-mib']), ['--backup-to', url])

/** Writes random bytes to `count` distinct keys, spread over all keys, and returns the size of those keys and values. */
async function write(caller: number, count: number): Promise<number> {
  let [next, bytes] = [0, 0]
  const writer = async (): Promise<void> => {
    const connection = await connectResp(cluster.node(caller).redis)
    while (next < count) {
      const words: string[] = []
      for (; next < count && words.length < 2 * BATCH_KEYS; next++)
        words.push(`key:${Math.floor((next * keys) / count)}`, randomBytes(valueBytes).toString('latin1'))
      bytes += words.reduce((sum, { length }) => sum + length, 0)
      assert.equal(await connection.call('MSET', ...words), 'OK')
    }
    connection.close()
  }
  await Promise.all(Array.from({ length: WRITERS }, writer))
  return bytes
}

async function backUp(what: string, at: number, changedBytes: number): Promise<FinishedBackup> {
  const statusOf = async () => (await cluster.status(at)).backup ?? assert.fail('backups are disabled')
  await cluster.until('no backup runs', async () => (await statusOf()).running === null)
  const connection = await connectResp(cluster.node(at).redis)
  const attempt = await connection.call('HOLDFAST.BACKUP', 'CREATE')
  connection.close()
  await cluster.until('the backup ends', async () => (await statusOf()).running === null)
  const { last, failure } = await statusOf()
  assert(last !== null && last.attempt === attempt && last.problem === null, JSON.stringify(failure ?? last))
  console.log(
    `${what}: ${last.isFull ? 'full' : 'incremental'}, ${Math.round(last.storedBytes / MIB)} MiB uploaded for ` +
      `${Math.round(changedBytes / MIB)} MiB changed, groups scanned: ${last.scannedGroups?.join() || 'none'}, ` +
      `${(last.tookMs / 1_000).toFixed(1)} s`,
  )
  return last
}

let peakBytes = 0
const sampler = setInterval(() => {
  peakBytes = Math.max(peakBytes, cluster.usedBytes())
}, 250)
try {
  await cluster.start()
  const { groups } = await cluster.status()
  const leader = cluster.nodes.findIndex(({ id }) => id === groups[0]?.leader)
  await cluster.survive(
    (async () => {
      await backUp('the empty cluster', leader, 0)
      const loadedBytes = await write(leader, keys)
      // The load made the chain's changes exceed its full runs, so the second of these backups is full.
      await backUp('after the load', leader, loadedBytes)
      await backUp('the next backup', leader, 0)
      const tracked = await backUp(`after ${changed} changed keys`, leader, await write(leader, changed))
      assert.deepEqual([tracked.isFull, tracked.scannedGroups], [false, []])
    })(),
  )
  const laterBytes = await write(leader, Math.ceil(changed * LATER_SHARE))
  await cluster.node(leader).kill()
  const continued = await backUp('on another node, after the loss of the first', leader + 1, laterBytes)
  assert(continued.storedBytes <= 2 * laterBytes)
  const holdfast = join(import.meta.dirname, '../../../src/cli/main.js')
  execFileSync(process.execPath, [holdfast, 'backup', 'verify', '--from', url], { stdio: 'inherit' })
  assert(cluster.cgroups.every((cgroup) => cgroup.oomKills() === 0))
  console.log(`the fullest node used at most ${Math.round(peakBytes / MIB)} MiB`)
} finally {
  clearInterval(sampler)
  await cluster.close()
  rmSync(root, { recursive: true })
}
