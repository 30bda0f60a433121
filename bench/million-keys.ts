/**
 * A node with a million 128-byte values: its memory, and its recovery time after kill -9, both when idle and during
 * writes.
 *
 *   node bench/million-keys.ts [--keys 1000000] [--kills 3]
 *
 * All keys must be present after each kill, because a fast restart that loses data is a failure.
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { distribution } from '../test/faults/nemesis/gap-meter.ts'
import type { NodeProcess } from '../test/faults/nemesis/node-process.ts'
import { connectResp } from '../test/faults/nemesis/resp-connection.ts'
import { numberOption } from '../tools/number-option.ts'
import type { LoadClient } from './load/load-client.ts'
import { residentMib } from './probes/process-usage.ts'
import { fill, printRows, type Row, taskFor, withLoad, withNode } from './stores/own-node.ts'

const IDLE_MS = 5_000
const WRITING_MS = 2_000
const BYTES_PER_MIB = 1_048_576
const READY_TARGET = '≤ 3000 ms'

const { values } = parseArgs({
  options: { keys: { type: 'string', default: '1000000' }, kills: { type: 'string', default: '3' } },
})
const keys = numberOption('--keys', values.keys)
const kills = numberOption('--kills', values.kills)

async function measure(node: NodeProcess, client: LoadClient): Promise<readonly Row[]> {
  const filled = await fill(client, node, keys)
  const full = residentMib([node.pid])
  await sleep(IDLE_MS)
  const idle = residentMib([node.pid])
  const starts = { idle: [] as number[], writing: [] as number[] }
  for (let kill = 0; kill < kills; kill++) {
    starts.idle.push(await killAndStart(node))
    starts.writing.push(await killWhileWriting(node, client))
  }
  const megabytes = (mib: number): string => `${((mib * BYTES_PER_MIB) / 1_000_000).toFixed(0)} MB`
  const times = (found: readonly number[]): string => {
    const { p50, max } = distribution(found)
    return `median ${p50} ms, max ${max} ms`
  }
  return [
    [`${keys} keys of 128 bytes written`, '', `${filled.requestsPerSecond.toFixed(0)}/s`],
    ['resident memory after the writes', '', megabytes(full)],
    [`resident memory, ${IDLE_MS / 1_000} s later`, '≤ 450 MB', megabytes(idle)],
    ['restart time after kill -9 when idle', READY_TARGET, times(starts.idle)],
    ['restart time after kill -9 during writes', READY_TARGET, times(starts.writing)],
  ]
}

async function killAndStart(node: NodeProcess): Promise<number> {
  await node.kill()
  await node.start()
  const connection = await connectResp(node.redis)
  try {
    assert.equal(await connection.call('DBSIZE'), keys)
    assert.equal(await connection.call('EXISTS', `bench:key:${String(keys - 1).padStart(12, '0')}`), 1)
  } finally {
    connection.close()
  }
  return node.lastStartMs
}

async function killWhileWriting(node: NodeProcess, client: LoadClient): Promise<number> {
  const extent = { warmUpMs: 0, measureMs: WRITING_MS * 2 }
  const writing = client.run(taskFor(node, { test: 'set', keys, pipeline: 16, extent })).then(
    () => assert.fail('the load should have failed when the server was killed'),
    (error: unknown) => {
      if (!/closed a connection|ECONNRESET|EPIPE/.test(String(error))) throw error
    },
  )
  await sleep(WRITING_MS)
  const startMs = await killAndStart(node)
  await writing
  return startMs
}

printRows(await withLoad((client) => withNode({}, (node) => measure(node, client))))
