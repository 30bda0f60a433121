/**
 * Three real nodes archive keys, scripts and rows to a real S3 server, which is frozen for a part of the run, while the
 * archiver is killed five times. Restores to ten random advertised times must then equal the recorded states.
 *
 *   node test/compatibility/object-stores/point-in-time.ts [--kills 5] [--restores 10] [--seed N]
 *
 * It freezes the server that `tools/object-stores.sh` started, so it cannot run beside the other tests of this directory.
 */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { randomInt, randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs, promisify } from 'node:util'
import { CreateBucketCommand, S3Client } from '@aws-sdk/client-s3'
import { createSimRandom } from '../../../sim/world/random.ts'
import { holdfastArguments } from '../../../src/drills/demo/child-node.ts'
import { open } from '../../../src/index.ts'
import { numberOption } from '../../../tools/number-option.ts'
import type { NodeProcess } from '../../faults/nemesis/node-process.ts'
import { type RealCluster, startCluster } from '../../faults/nemesis/real-cluster.ts'
import { archiveStatusOf, untilArchived } from '../../support/until-archived.ts'
import { createRows, type Recorder, startRecorders } from './recorded-writers.ts'
import { findServer, NO_SERVERS } from './servers.ts'

const { values } = parseArgs({
  options: {
    kills: { type: 'string', default: '5' },
    restores: { type: 'string', default: '10' },
    seed: { type: 'string', default: String(randomInt(1_000_000)) },
  },
})
const kills = numberOption('--kills', values.kills)
const random = createSimRandom(values.seed)
const server = findServer('S3') ?? assert.fail(String(NO_SERVERS))
const environment = {
  AWS_ACCESS_KEY_ID: server.account,
  AWS_SECRET_ACCESS_KEY: server.secret,
  HOLDFAST_BACKUP_KEY: '17'.repeat(32),
}

async function createBucket(): Promise<string> {
  const { endpoint, account: accessKeyId, secret: secretAccessKey } = server
  const s3 = new S3Client({
    endpoint,
    region: 'us-east-1',
    forcePathStyle: true,
    credentials: { accessKeyId, secretAccessKey },
  })
  const Bucket = `archive-${randomUUID()}`
  await s3.send(new CreateBucketCommand({ Bucket }))
  s3.destroy()
  return `s3://${Bucket}/a?endpoint=${endpoint}&region=us-east-1`
}

function backup(url: string, ...words: readonly string[]): Promise<{ stdout: string; stderr: string }> {
  const command = holdfastArguments(['backup', ...words, '--from', url])
  return promisify(execFile)(process.execPath, command, { env: { ...process.env, ...environment } })
}

async function findArchiver({ nodes }: RealCluster): Promise<NodeProcess> {
  for (;;) {
    for (const node of nodes) if ((await archiveStatusOf(node.directory))?.isArchiver === true) return node
    await sleep(50)
  }
}

/** The store is down from before the second kill until after the third. */
async function injectFaults(cluster: RealCluster): Promise<void> {
  try {
    for (let kill = 1; kill <= kills; kill++) {
      if (kill === 2) process.kill(server.processId, 'SIGSTOP')
      await sleep(random.between(1_000, 2_000))
      const archiver = await findArchiver(cluster)
      await archiver.kill()
      await archiver.start()
      await cluster.untilSettled()
      if (kill === 3) process.kill(server.processId, 'SIGCONT')
    }
  } finally {
    process.kill(server.processId, 'SIGCONT')
  }
}

/**
 * All nodes share one clock here, but the archive cannot prove that for a leader that was elected and killed between two cuts, as
 * during the outage. A restore may then stop early. It must warn, and reach the time with the flag that it names.
 */
async function checkRestore(
  url: string,
  dataDir: string,
  atMs: number,
  recorders: readonly Recorder[],
  ...flags: readonly string[]
): Promise<void> {
  const at = new Date(atMs).toISOString()
  const { stdout, stderr } = await backup(url, 'restore', '--at', at, '--data-dir', dataDir, ...flags)
  const reached = /^reached (\S+Z)/m.exec(stdout)?.[1] ?? assert.fail(stdout)
  const db = await open({ dataDir })
  const counts = await Promise.all(recorders.map((recorder) => recorder.check(db, Date.parse(reached), atMs)))
  await db.close()
  console.log(`${reached}: equal after ${counts.join(', ')}`)
  if (reached === at) return
  assert(flags.length === 0 && stderr.includes('--ignore-clock-skew'), stdout + stderr)
  await checkRestore(url, `${dataDir}-exact`, atMs, recorders, '--ignore-clock-skew')
}

console.log(`seed ${values.seed}`)
const url = await createBucket()
const cluster = await startCluster({
  nodes: 3,
  fixedMilvusPorts: true,
  // With this low threshold, the Raft logs would be compacted during the outage unless they are retained for the archiver.
  flags: [`--backup-to=${url}`, '--archive-interval=1s', '--groups=2', '--raft-snapshot-threshold=256KiB'],
  environment: () => environment,
})
try {
  const directories = cluster.nodes.map(({ directory }) => directory)
  await createRows(directories[0] as string)
  await untilArchived(...directories)
  const startMs = Date.now()
  const load = await startRecorders(cluster)
  await injectFaults(cluster)
  await load.stop()
  const endMs = Date.now()
  await untilArchived(...directories)
  await cluster.stopAll()

  console.log((await backup(url, 'verify')).stdout.trimEnd())
  const [{ periods }] = JSON.parse((await backup(url, 'history', '--json')).stdout) as [
    { periods: { from: string; until: string }[] },
  ]
  assert.equal(periods.length, 1, 'the archive has a gap')
  const [fromMs, untilMs] = [periods[0]?.from, periods[0]?.until].map((time) => Date.parse(time ?? '')) as [
    number,
    number,
  ]
  assert(fromMs <= startMs && untilMs >= load.lastSentMs(), 'the advertised period covers the whole load')
  const timesMs = Array.from({ length: numberOption('--restores', values.restores) }, () =>
    Math.floor(startMs + random.next() * (Math.min(endMs, untilMs) - startMs - 1_000)),
  ).sort((left, right) => left - right)
  const pending = [...timesMs.entries()]
  const worker = async (): Promise<void> => {
    for (let next = pending.shift(); next !== undefined; next = pending.shift())
      await checkRestore(url, join(cluster.directory, `restored-${next[0]}`), next[1], load.recorders)
  }
  await Promise.all([worker(), worker()])
  console.log(
    `${timesMs.length} restores equal the recorded states, after ${kills} kills of the archiver and an S3 outage`,
  )
} catch (error) {
  console.error(cluster.logs())
  throw error
} finally {
  await cluster.destroy()
}
