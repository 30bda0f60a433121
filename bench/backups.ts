/**
 * Backups of a node with a million keys: the bytes written by a full and an incremental backup, their effect on the
 * event loop and on a client, a kill during a backup, and a restore in which every key is verified.
 *
 *   node bench/backups.ts [--keys 1000000] [--changed 0.01]
 *
 * Values are 100 random characters, so that compression does not flatter the figures.
 */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { mkdir, mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { parseArgs, promisify } from 'node:util'
import type { BackupStatus, FinishedBackup } from '../src/server/backup/backup-status.ts'
import { NodeProcess } from '../test/faults/nemesis/node-process.ts'
import { connectResp, type TestConnection } from '../test/faults/nemesis/resp-connection.ts'
import { numberOption } from '../tools/number-option.ts'
import { describeReading, probeEnvironment, readProbe, resetProbe } from './probes/loop-reading.ts'
import { printRows, type Row, withNode } from './stores/own-node.ts'

const MAIN = fileURLToPath(new URL('../src/cli/main.js', import.meta.url))
const BATCH_KEYS = 1_000
const POLL_MS = 20
/** The duration of the baseline measurement, without a backup. */
const QUIET_MS = 5_000
/** The limit on an incremental backup's size relative to the full one, after 1% of the keys have changed. */
const SHARE_MAX = 0.05

const { values } = parseArgs({
  options: { keys: { type: 'string', default: '1000000' }, changed: { type: 'string', default: '0.01' } },
})
const keys = numberOption('--keys', values.keys)
const changedKeys = Math.floor(keys * Number(values.changed))

/** Spreads the changed keys over the whole keyspace. */
function isChanged(key: number): boolean {
  return (key * 7_919) % keys < changedKeys
}

function valueOf(key: number, version: number): string {
  const digest = createHash('sha512').update(`${key} ${version}`).digest('base64')
  return digest.repeat(2).slice(0, 100)
}

async function write(connection: TestConnection, chosen: readonly number[], version: number): Promise<void> {
  for (let at = 0; at < chosen.length; at += BATCH_KEYS) {
    const batch = chosen.slice(at, at + BATCH_KEYS)
    await Promise.all(batch.map((key) => connection.call('SET', `key:${key}`, valueOf(key, version))))
  }
}

async function statusOf(connection: TestConnection): Promise<BackupStatus> {
  return JSON.parse(String(await connection.call('HOLDFAST.BACKUP', 'STATUS'))) as BackupStatus
}

async function backUp(connection: TestConnection, url: string, ...more: string[]): Promise<FinishedBackup> {
  const attempt = await connection.call('HOLDFAST.BACKUP', 'CREATE', 'TO', url, ...more)
  for (;;) {
    await sleep(POLL_MS)
    const { running, last, failure } = await statusOf(connection)
    if (running !== null) continue
    assert.equal(failure, null, JSON.stringify(failure))
    assert(last?.attempt === attempt)
    return last
  }
}

/** The highest GET latency while `work` runs. */
async function slowestGet(connection: TestConnection, work: Promise<unknown>): Promise<number> {
  let isFinished = false
  const end = (): void => {
    isFinished = true
  }
  work.then(end, end)
  let longestMs = 0
  for (let key = 0; !isFinished; key = (key + 7_919) % keys) {
    const beginMs = performance.now()
    await connection.call('GET', `key:${key}`)
    longestMs = Math.max(longestMs, performance.now() - beginMs)
  }
  return longestMs
}

async function compareAll(connection: TestConnection): Promise<void> {
  assert.equal(await connection.call('DBSIZE'), keys)
  for (let at = 0; at < keys; at += BATCH_KEYS) {
    const batch = Array.from({ length: Math.min(BATCH_KEYS, keys - at) }, (_, offset) => at + offset)
    const found = await connection.call('MGET', ...batch.map((key) => `key:${key}`))
    assert.deepEqual(
      found,
      batch.map((key) => valueOf(key, isChanged(key) ? 2 : 1)),
    )
  }
}

/** Kills the node halfway through a full backup, restarts it, and runs another backup. */
async function killDuringBackup(node: NodeProcess, url: string, fullBytes: number): Promise<FinishedBackup> {
  const before = await connectResp(node.redis)
  await before.call('HOLDFAST.BACKUP', 'CREATE', 'TO', url, 'FULL')
  while (((await statusOf(before)).running?.storedBytes ?? 0) < fullBytes / 2) await sleep(POLL_MS)
  await node.kill()
  await node.start()
  const after = await connectResp(node.redis)
  const made = await backUp(after, url, 'FULL')
  after.close()
  return made
}

async function restoreAndCompare(folder: string, url: string): Promise<number> {
  const directory = join(folder, 'restored')
  const beginMs = performance.now()
  await promisify(execFile)(process.execPath, [
    MAIN,
    'backup',
    'restore',
    '--from',
    url,
    '--data-dir',
    directory,
  ])
  const tookMs = performance.now() - beginMs
  const flags = ['redis', 'http', 'peer', 'milvus'].map((name) => `--${name}-port=0`)
  const [line = ''] = (await readFile(join(directory, 'identity'), 'latin1')).split('\n')
  const identity = JSON.parse(line) as { readonly nodeId: string }
  const node = new NodeProcess({ id: identity.nodeId, directory, flags, environment: {} })
  await node.start()
  const connection = await connectResp(node.redis)
  await compareAll(connection)
  connection.close()
  await node.kill()
  return tookMs
}

async function measure(node: NodeProcess, folder: string, probe: string): Promise<readonly Row[]> {
  const url = pathToFileURL(join(folder, 'store')).href
  const connection = await connectResp(node.redis)
  const all = Array.from({ length: keys }, (_, key) => key)
  await write(connection, all, 1)
  await sleep(2_000)
  const other = await connectResp(node.redis)
  await resetProbe(probe)
  const baselineMs = await slowestGet(other, sleep(QUIET_MS))
  const baseline = await readProbe(probe)
  await resetProbe(probe)
  const backingUp = backUp(connection, url)
  const slowestMs = await slowestGet(other, backingUp)
  const first = await backingUp
  const reading = await readProbe(probe)
  const chosen = all.filter(isChanged)
  await write(connection, chosen, 2)
  const second = await backUp(connection, url)
  const share = second.storedBytes / first.storedBytes
  assert(!second.isFull && share <= SHARE_MAX, `the incremental backup wrote ${(share * 100).toFixed(1)} %`)
  connection.close()
  other.close()
  const again = await killDuringBackup(node, url, first.storedBytes)
  const restoreMs = await restoreAndCompare(folder, url)
  const seconds = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`
  return [
    [`first backup of ${keys} keys`, '', `${first.storedBytes} bytes in ${seconds(first.tookMs)}`],
    ['longest event loop stall before the backup', '', describeReading(baseline)],
    ['slowest GET before', '', `${baselineMs.toFixed(1)} ms`],
    ['longest event loop stall during the backup', '5 ms CPU', describeReading(reading)],
    ['slowest GET meanwhile', '', `${slowestMs.toFixed(1)} ms`],
    [
      `incremental backup, ${chosen.length} keys changed`,
      `≤ ${SHARE_MAX * 100} % of the first`,
      `${second.storedBytes} bytes (${(share * 100).toFixed(2)} %) in ${seconds(second.tookMs)}`,
    ],
    [
      'full backup resumed after kill -9',
      'only the remainder',
      `${again.storedBytes} bytes in ${seconds(again.tookMs)}`,
    ],
    ['restore; every key compared', 'all equal', `all equal, ${seconds(restoreMs)}`],
  ]
}

const folder = await mkdtemp(join(tmpdir(), 'holdfast-backups-'))
const probe = join(folder, 'probe')
await mkdir(join(folder, 'store'))
try {
  printRows(await withNode({ environment: probeEnvironment(probe) }, (node) => measure(node, folder, probe)))
} finally {
  await rm(folder, { recursive: true, force: true })
}
