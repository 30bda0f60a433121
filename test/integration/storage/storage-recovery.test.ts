/**
 * One real node on a failing disk. Acknowledged writes survive, reads continue, and writes fail with the reason. Once
 * the fault is removed, writes resume without a restart.
 */
import assert from 'node:assert/strict'
import { mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { open, statfs } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  type DiskFaultSpec,
  type NodeDiskFaults,
  prepareNodeDisk,
} from '../../faults/nemesis/disk/node-disk-faults.ts'
import { powerLossUnavailable } from '../../faults/nemesis/power-loss/build-shim.ts'
import {
  connectResp,
  ReplyError,
  type ReplyValue,
  type TestConnection,
} from '../../faults/nemesis/resp-connection.ts'
import {
  ANY_PORTS,
  type HoldfastProcess,
  isRunning,
  readEndpointsJson,
  runHoldfast,
  startHoldfast,
} from '../holdfast-process.ts'

const skip =
  (await powerLossUnavailable()) ?? (process.getuid?.() === 0 ? false : 'needs root to mount a small disk')
const HANG_TIMEOUT_MS = 60_000
const VALUE = 'v'.repeat(16_000)

type Node = {
  /** The root of the node's disk. */
  readonly place: string
  readonly disk: NodeDiskFaults
  readonly client: TestConnection
  readonly process: HoldfastProcess
  /** Writes numbered keys until one is refused; `acknowledged` counts them all. */
  readonly writeUntilRefused: () => Promise<string>
  readonly acknowledged: () => number
}

async function startNode(t: TestContext, options: readonly string[] = []): Promise<Node> {
  const folder = mkdtempSync(join(realpathSync(tmpdir()), 'holdfast-heals-'))
  const place = join(folder, 'n1')
  const disk = await prepareNodeDisk(place, { isSmall: true, ignoresFsync: false })
  let process: HoldfastProcess | null = null
  // The order matters: a disk in use cannot be unmounted, and a mount point cannot be removed.
  t.after(async () => {
    process?.kill('SIGKILL')
    await process?.exited
    await disk.remove()
    rmSync(folder, { recursive: true })
  })
  const words = ['start', ...ANY_PORTS, '--data-dir', disk.directory, '--max-memory', '128MiB', ...options]
  process = startHoldfast(t, words, { environment: disk.environment })
  await process.waitForOutput(/ is serving: /)
  const { redis } = await readEndpointsJson(disk.directory)
  const client = await connectResp(redis)
  let count = 0
  const writeUntilRefused = async (): Promise<string> => {
    for (;;) {
      const answer = await ask(client, 'SET', `k${count}`, `${count} ${VALUE}`)
      if (answer !== 'OK') return String(answer)
      count += 1
    }
  }
  return { place, disk, client, process, writeUntilRefused, acknowledged: () => count }
}

/** Fills the disk until `leftMib` remains: below the node's free space threshold, but enough to keep running. */
async function fillDiskExcept({ place }: Node, leftMib: number): Promise<void> {
  const { bavail, bsize } = await statfs(place)
  const bytes = bavail * bsize - leftMib * 1_048_576
  const file = await open(join(place, 'ballast'), 'w')
  const chunk = Buffer.alloc(1_048_576)
  for (let at = 0; at < bytes; at += chunk.length) await file.write(chunk)
  await file.close()
}

async function ask(client: TestConnection, ...words: string[]): Promise<ReplyValue> {
  try {
    return await client.call(...words)
  } catch (error) {
    if (error instanceof ReplyError) return error.message
    throw error
  }
}

async function untilWritable({ client }: Node): Promise<number> {
  const startMs = Date.now()
  for (;;) {
    const answer = await ask(client, 'SET', 'probe', '1')
    if (answer === 'OK') return Date.now() - startMs
    assert(Date.now() - startMs < HANG_TIMEOUT_MS, `still refused: ${String(answer)}`)
    await sleep(20)
  }
}

async function checkAll({ client, acknowledged }: Node, step = 1): Promise<void> {
  for (let at = 0; at < acknowledged(); at += step) {
    assert.equal(await ask(client, 'GET', `k${at}`), `${at} ${VALUE}`, `key ${at} of ${acknowledged()}`)
  }
}

test('on a full disk reads and deletes work, and writes are refused until space is freed', {
  skip,
}, async (t) => {
  const node = await startNode(t)
  for (let at = 0; at < 50; at++) assert.equal(await ask(node.client, 'SET', `d${at}`, VALUE), 'OK')
  await fillDiskExcept(node, 30)
  // The node checks its free space once a second.
  let refusal: ReplyValue = 'OK'
  while (refusal === 'OK') {
    await sleep(20)
    refusal = await ask(node.client, 'SET', 'small', '1')
  }
  assert.match(String(refusal), /^MISCONF 2002 diskFull: .*Reads and deletes continue/)
  await checkAll(node, 7)
  assert.equal(await ask(node.client, 'DEL', 'd1', 'd2'), 2)
  assert.match(String(await ask(node.client, 'RESUME')), /^MISCONF 2002 diskFull/)
  const words = ['resume', '--data-dir', node.disk.directory]
  const refused = await runHoldfast(t, words)
  assert.equal(refused.code, 1)
  assert.match(refused.err, /2002 diskFull/)
  const diagnosis = await runHoldfast(t, ['doctor', '--data-dir', node.disk.directory])
  assert.equal(diagnosis.code, 1)
  assert.match(diagnosis.out, /WARNING .*disk.*\n.*\w/)
  rmSync(join(node.place, 'ballast'))
  assert.equal((await runHoldfast(t, words)).code, 0)
  assert.equal(await ask(node.client, 'SET', 'after', '1'), 'OK')
  await checkAll(node)
})

test('a node recovers from a completely full disk without a reserve', { skip }, async (t) => {
  const node = await startNode(t, ['--min-free-space', '0B'])
  await node.disk.fill()
  assert.match(await node.writeUntilRefused(), /^MISCONF 2002 diskFull/)
  await checkAll(node, 7)
  node.disk.free()
  const healedMs = await untilWritable(node)
  await checkAll(node)
  t.diagnostic(`writes resumed after ${healedMs} ms`)
})

const FAULTS: readonly (readonly [string, DiskFaultSpec])[] = [
  ['writes fail: no space', { write: 'ENOSPC' }],
  ['writes fail: I/O error', { write: 'EIO' }],
  ['syncs fail', { sync: 'EIO' }],
  ['file creation fails: no file descriptors', { name: 'EMFILE' }],
  ['the file system becomes read-only', { write: 'EROFS', name: 'EROFS' }],
]

for (const [what, fault] of FAULTS) {
  test(`${what}: no acknowledged write is lost, and the node recovers automatically`, { skip }, async (t) => {
    const node = await startNode(t)
    for (let at = 0; at < 3; at++) await ask(node.client, 'SET', 'a', VALUE)
    node.disk.fail(fault)
    const hang = sleep(HANG_TIMEOUT_MS, 'no write was rejected', { ref: false })
    const refusal = await Promise.race([node.writeUntilRefused(), hang])
    assert.match(refusal, /^(MISCONF|CLUSTERDOWN|ERR|TRYAGAIN) \d{4} /)
    assert.equal(await ask(node.client, 'GET', 'a'), VALUE)
    assert.deepEqual(await ask(node.client, 'KEYS', 'a*'), ['a'])
    node.disk.fail({})
    const healedMs = await untilWritable(node)
    await checkAll(node)
    assert(isRunning(node.process.pid))
    t.diagnostic(
      `${node.acknowledged()} acknowledged; "${refusal.slice(0, 60)}"; writes resumed after ${healedMs} ms`,
    )
  })
}

test('during a five-second disk stall, reads continue and writes wait and then succeed', {
  skip,
  timeout: 2 * HANG_TIMEOUT_MS,
}, async (t) => {
  const node = await startNode(t)
  assert.equal(await ask(node.client, 'SET', 'a', VALUE), 'OK')
  const { redis } = await readEndpointsJson(node.disk.directory)
  const writer = await connectResp(redis)
  node.disk.fail({ syncDelayMs: Number.POSITIVE_INFINITY })
  const write = ask(writer, 'SET', 'b', VALUE)
  const stall = sleep(5_000, 'pending')
  while (node.disk.affectedCalls === 0) await sleep(20, null, { signal: t.signal })
  // No sync completes until the fault is removed, so a read that waited for one would hang.
  await sleep(1_000)
  assert.equal(await ask(node.client, 'GET', 'a'), VALUE)
  assert.equal(await Promise.race([write, stall]), 'pending')
  node.disk.fail({})
  assert.equal(await write, 'OK')
  assert.equal(await ask(node.client, 'SET', 'c', VALUE), 'OK')
  writer.close()
})
