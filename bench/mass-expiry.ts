/** Writes keys that all expire at the same instant, and measures how long their deletion takes. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { KEY_DIGITS } from '../src/cli/bench/requests.ts'
import type { NodeProcess } from '../test/faults/nemesis/node-process.ts'
import { connectResp } from '../test/faults/nemesis/resp-connection.ts'
import type { LoadClient } from './load/load-client.ts'
import { fill } from './stores/own-node.ts'

/** All keys must be written before they expire, even if the host slows down, so allow this multiple of the measured time. */
const LEAD_TIME_FACTOR = 5
const LEAD_MS_MIN = 5_000
const POLL_MS = 20
const EXPIRY_TIMEOUT_MS = 120_000

export type MassExpiry = {
  readonly atMs: number
  /** Waits until the expired keys are deleted. */
  readonly countLeft: () => Promise<string>
}

/** Resolves before `atMs`, once all keys are written. */
export async function expireAtOnce(
  client: LoadClient,
  node: NodeProcess,
  keys: number,
  writesPerSecond: number,
): Promise<MassExpiry> {
  const before = await countKeys(node)
  const leadMs = LEAD_MS_MIN + (keys / writesPerSecond) * 1_000 * LEAD_TIME_FACTOR
  const atMs = Math.ceil(Date.now() + leadMs)
  await fill(client, node, keys, { test: ['SET', `bench:expiring:${KEY_DIGITS}`, 'x', 'PXAT', String(atMs)] })
  assert(Date.now() < atMs, `${keys} keys were not written in ${leadMs} ms: the host is too busy`)
  const countLeft = async (): Promise<string> => {
    await sleep(Math.max(0, atMs - Date.now()))
    const untilMs = atMs + EXPIRY_TIMEOUT_MS
    // Other clients add and remove keys too, so allow a margin of 1%.
    const most = before + keys / 100
    while ((await countKeys(node)) > most && Date.now() < untilMs) await sleep(POLL_MS)
    return `${(await countKeys(node)) - before} keys had not expired after ${Date.now() - atMs} ms`
  }
  return { atMs, countLeft }
}

async function countKeys(node: NodeProcess): Promise<number> {
  const connection = await connectResp(node.redis)
  try {
    return Number(await connection.call('DBSIZE'))
  } finally {
    connection.close()
  }
}
