/**
 * A full backup and a restore over a slow link to a real S3 server, against the time that the link needs for their bytes. A backup
 * uploads its objects and then reads them back, so it uses both directions. The link sets the result, so a busy host hardly affects it.
 * Exits with 1 if a ratio exceeds the target.
 *
 *   tools/object-stores.sh start
 *   node bench/backups/slow-link.ts [--megabytes 16] [--kilobytes-per-second 125] [--uplink-only] [--release 0.10.0]
 */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { parseArgs } from 'node:util'
import { CreateBucketCommand, paginateListObjectsV2, S3Client } from '@aws-sdk/client-s3'
import { TcpRelay } from '../../src/drills/tcp-relay.ts'
import { findServer, NO_SERVERS } from '../../test/compatibility/object-stores/servers.ts'
import { numberOption } from '../../tools/number-option.ts'
import { printRows, type Row } from '../stores/own-node.ts'
import { BackupNode, writeRandomKeys } from './backup-node.ts'

const RATIO_MAX = 1.3
/** In each direction. */
const DELAY_MS = 25

const { values } = parseArgs({
  options: {
    megabytes: { type: 'string', default: '16' },
    'kilobytes-per-second': { type: 'string', default: '125' },
    'uplink-only': { type: 'boolean', default: false },
    release: { type: 'string' },
  },
})
const rate = 1_000 * numberOption('--kilobytes-per-second', values['kilobytes-per-second'])
const isUplinkOnly = values['uplink-only']
const server = findServer('S3') ?? assert.fail(String(NO_SERVERS))
const Bucket = `slow-link-${randomUUID()}`
const client = new S3Client({
  endpoint: server.endpoint,
  region: 'us-east-1',
  forcePathStyle: true,
  credentials: { accessKeyId: server.account, secretAccessKey: server.secret },
})
await client.send(new CreateBucketCommand({ Bucket }))
const { hostname, port } = new URL(server.endpoint)
const relay = await TcpRelay.start({
  target: { host: hostname, port: Number(port) },
  delayMs: DELAY_MS,
  bytesPerSecond: isUplinkOnly ? { up: rate } : { up: rate, down: rate },
})
const endpoint = `http://${relay.address.host}:${relay.address.port}`
const url = `s3://${Bucket}?endpoint=${endpoint}`
const node = new BackupNode({ ...server, endpoint }, values.release)

function compare(what: string, seconds: number, linkBytes: number): Row {
  const linkSeconds = linkBytes / rate
  if (seconds > RATIO_MAX * linkSeconds) process.exitCode = 1
  const ratio = (seconds / linkSeconds).toFixed(2)
  return [what, `≤ ${RATIO_MAX}× ${linkSeconds.toFixed(0)} s`, `${seconds.toFixed(0)} s, ${ratio}×`]
}

await node.start()
try {
  await node.withDatabase((db) => writeRandomKeys(db, 1e6 * numberOption('--megabytes', values.megabytes)))
  console.error('backing up')
  const seconds = await node.backUp(url)
  let [objects, bytes] = [0, 0]
  for await (const { Contents = [] } of paginateListObjectsV2({ client }, { Bucket })) {
    objects += Contents.length
    for (const { Size = 0 } of Contents) bytes += Size
  }
  const rows: Row[] = [
    ['stored', '', `${(bytes / 1e6).toFixed(1)} MB in ${objects} objects, ${node.retries} retries`],
    compare('backup and read-back', seconds, isUplinkOnly ? bytes : 2 * bytes),
  ]
  console.error('restoring')
  const restoreSeconds = await node.restore(url)
  printRows(isUplinkOnly ? rows : [...rows, compare('restore', restoreSeconds, bytes)])
} finally {
  await node.stop()
  relay.close()
  client.destroy()
}
