/** Real clusters and counter clients, for tests that add, remove or move nodes, groups and slots under load. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import type { TestConnection } from '../faults/nemesis/resp-connection.ts'
import {
  type HoldfastProcess,
  readEndpointsJson,
  startNodeProcess,
  temporaryDirectory,
} from './holdfast-process.ts'

const ROUND_PAUSE_MS = 10

export type Running = { readonly data: string; process: HoldfastProcess; readonly flags: readonly string[] }

export async function startThree(
  t: TestContext,
  groups: number,
): Promise<readonly [Running, Running, Running]> {
  const first = await startOne(t, 'n1', null, groups)
  return [first, await startOne(t, 'n2', first), await startOne(t, 'n3', first)]
}

/** `member` is the node to join through. With null, the node bootstraps a new cluster. */
export async function startOne(
  t: TestContext,
  name: string,
  member: Running | null,
  groups = 1,
  more: readonly string[] = [],
): Promise<Running> {
  const data = join(await temporaryDirectory(t), name)
  const seed = member === null ? null : (await readEndpointsJson(member.data)).peer
  const clusterFlags = seed === null ? ['--groups', String(groups)] : ['--join', `${seed.host}:${seed.port}`]
  const flags = ['--node-id', name, ...clusterFlags, ...more]
  return { data, flags, process: await startNodeProcess(t, data, flags) }
}

/** Increments each key until stopped. Each reply must be one more than the previous one. */
export async function count(
  connection: TestConnection,
  keys: readonly string[],
  isFinished: () => boolean,
): Promise<number> {
  const counts = new Map(keys.map((key) => [key, 0]))
  while (!isFinished()) {
    const answers = await Promise.all(keys.map((key) => connection.call('INCR', key)))
    for (const [at, key] of keys.entries()) {
      const next = (counts.get(key) ?? 0) + 1
      assert.equal(answers[at], next, key)
      counts.set(key, next)
    }
    // Leave the nodes CPU time for their other work.
    await setTimeout(ROUND_PAUSE_MS)
  }
  return counts.get(keys[0] ?? '') ?? 0
}
