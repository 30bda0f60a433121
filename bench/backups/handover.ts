/**
 * Measures how long a handover pauses writes: `node bench/backups/handover.ts [MEGABYTES] [ROUND_TRIP_MS] [HANDOVERS]`. The data is keys
 * with 4,000 random bytes each, and the application inserts rows into a small table. It needs `tools/object-stores.sh start`.
 */
import { randomBytes, randomUUID } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { TcpRelay } from '../../src/drills/tcp-relay.ts'
import { open } from '../../src/index.ts'
import { Deployments, prepareBucket } from '../../test/compatibility/object-stores/rolling-deployments.ts'
import { findServer, NO_SERVERS } from '../../test/compatibility/object-stores/servers.ts'

const VALUE_BYTES = 4_000
const WRITES_AT_ONCE = 250
const [megabytes = 1_000, roundTripMs = 50, handovers = 3] = process.argv.slice(2).map(Number)
const server = findServer('S3')
if (server === null) throw new Error(String(NO_SERVERS))
const bucket = `handover-${randomUUID()}`
await prepareBucket(server, bucket)
const root = await mkdtemp(join(tmpdir(), 'holdfast-handover-'))
const { hostname: host, port } = new URL(server.endpoint)
const relay = await TcpRelay.start({ target: { host, port: Number(port) }, delayMs: roundTripMs / 2 })
const deployments = new Deployments(
  root,
  `s3://${bucket}/app?endpoint=http://127.0.0.1:${relay.address.port}`,
)
try {
  await fill(join(root, 'first'), `s3://${bucket}/app?endpoint=${server.endpoint}`)
  await deployments.deploy()
  for (let count = 0; count < handovers; count++) {
    const startedMs = performance.now()
    const { pauseMs, keys } = await deployments.deploy()
    const deploymentMs = Math.round(performance.now() - startedMs)
    console.log(JSON.stringify({ megabytes, roundTripMs, keys, pauseMs, deploymentMs, load: loadavg()[0] }))
  }
} finally {
  await deployments.end()
  relay.close()
  await rm(root, { recursive: true })
}

/** Writes the data without a store, and then makes it the location's first backup. */
async function fill(dataDir: string, url: string): Promise<void> {
  const db = await open({ dataDir })
  for (let first = 0; first < (megabytes * 1e6) / VALUE_BYTES; first += WRITES_AT_ONCE)
    await Promise.all(
      Array.from({ length: WRITES_AT_ONCE }, (_, at) =>
        db.keys.set(`key:${first + at}`, randomBytes(VALUE_BYTES)),
      ),
    )
  await db.close()
  await (await open({ dataDir, settings: { 'backup-to': url, 'restore-if-empty': true } })).close()
  await rm(dataDir, { recursive: true })
}
