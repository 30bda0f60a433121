/** One run of bit-flips.ts: loads keys, corrupts files, checks replies and measures recovery time. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeProcess } from '../node-process.ts'
import { pseudoRandom } from '../pseudo-random.ts'
import type { RealCluster } from '../real-cluster.ts'
import {
  ConnectionLost,
  connectResp,
  ReplyError,
  type ReplyValue,
  type TestConnection,
} from '../resp-connection.ts'
import { type Corruption, corruptRandomFile } from './corrupt-file.ts'

/** Only the even keys exist. */
const KEYS = 30_000
const VALUE_BYTES = 2_000
const READS = 40
const WRITES = 10
/** The recovery timeout. A node that exceeds it is assumed to need an operator. */
const RECOVERY_TIMEOUT_MS = 20_000
const POLL_MS = 20

export type Injection = {
  readonly corruption: Corruption
  /** What detected the corruption; null if it was undetected and harmless. */
  readonly detectedBy: 'read' | 'scrub' | 'start' | null
  /** The time from the corruption to recovery; null if an operator had to restore the file. */
  readonly recoveryMs: number | null
}

export type FlipOptions = { readonly seed: number; readonly isStopped: boolean }

export class FlipRun {
  readonly #cluster: RealCluster
  readonly #options: FlipOptions
  readonly #random: () => number
  readonly #versions = new Map<number, number>()
  readonly injections: Injection[] = []
  readonly findings: string[] = []

  constructor(cluster: RealCluster, options: FlipOptions) {
    this.#cluster = cluster
    this.#options = options
    this.#random = pseudoRandom(options.seed)
  }

  async fill(): Promise<void> {
    const client = await connectResp((await this.#cluster.leader()).redis)
    for (let key = 0; key < KEYS; key += 500) {
      const writes: Promise<ReplyValue>[] = []
      for (let at = key; at < key + 500; at += 2) writes.push(this.#write(client, at))
      for (const answer of await Promise.all(writes)) assert.equal(answer, 'OK')
    }
    client.close()
  }

  /** Injects one corruption, waits for recovery, and returns a line that describes the outcome. */
  async inject(): Promise<string> {
    const node = this.#cluster.nodes[Math.floor(this.#random() * this.#cluster.nodes.length)] as NodeProcess
    if (this.#options.isStopped) await node.kill()
    let corruption: Corruption | null = null
    while (corruption === null) corruption = corruptRandomFile(node.directory, this.#random)
    const startMs = performance.now()
    // A node that repairs corruption at startup logs it before it serves.
    const neededManualRestore = this.#options.isStopped && !(await this.#tryStart(node, corruption))
    const wasRepaired =
      this.#options.isStopped && /damage|corruption detected|(is|are) corrupt|unreadable/.test(node.log)
    const client = await connectResp(node.redis)
    const readError = await this.#read(client)
    const scrubbed = await ask(client, 'SCRUB')
    client.close()
    const hasRecovered = await this.#untilRecovered(node, corruption)
    const detectedBy =
      neededManualRestore || wasRepaired
        ? 'start'
        : readError !== null
          ? 'read'
          : scrubbed === 'OK'
            ? null
            : 'scrub'
    const recoveryMs = hasRecovered && !neededManualRestore ? performance.now() - startMs : null
    this.injections.push({ corruption, detectedBy, recoveryMs })
    const { kind, what, path, offset } = corruption
    return `${node.id} ${kind}: ${what} at ${offset} of ${path}: ${detectedBy ?? 'undetected'}, ${recoveryMs?.toFixed(0) ?? 'restored'} ms; ${readError ?? ''} ${String(scrubbed).slice(0, 160)}`
  }

  /** Checks that undetected corruption does not affect a restart either. */
  async restartAll(): Promise<void> {
    for (const node of this.#cluster.nodes) await node.kill()
    await Promise.all(this.#cluster.nodes.map((node) => node.start()))
    await this.#cluster.untilSettled()
    for (const node of this.#cluster.nodes) {
      const client = await connectResp(node.redis)
      for (let round = 0; round < 20; round++) await this.#read(client)
      const scrubbed = await ask(client, 'SCRUB')
      if (scrubbed !== 'OK') this.findings.push(`${node.id} after the final restart: ${String(scrubbed)}`)
      client.close()
    }
  }

  /** Returns false if the node refused to start, with a reason, until the file was restored. */
  async #tryStart(node: NodeProcess, corruption: Corruption): Promise<boolean> {
    try {
      await node.start()
      return true
    } catch (error) {
      if (!/can't start: \d{4} \w+: /.test(String(error))) throw error
      corruption.undo()
      await node.start()
      return false
    }
  }

  /** Writes and reads random keys, and records wrong values. Returns the first error reply, if any. */
  async #read(client: TestConnection): Promise<string | null> {
    const error: string[] = []
    for (let at = 0; at < WRITES; at++) {
      const key = 2 * Math.floor((this.#random() * KEYS) / 2)
      const version = this.#versions.get(key)
      const answer = await this.#write(client, key)
      if (answer === 'OK') continue
      error.push(String(answer))
      // The failed write may have been applied.
      const now = await ask(client, 'GET', `k${key}`)
      const found = [version, (version ?? 0) + 1].find((one) => now === valueOf(key, one ?? 0))
      if (found === undefined && isValue(now))
        this.findings.push(`k${key} after a failed write: ${String(now).slice(0, 40)}`)
      this.#versions.set(key, found ?? version ?? 0)
    }
    const keys = Array.from({ length: READS }, () => Math.floor(this.#random() * KEYS))
    const answers = await Promise.all(keys.map((key) => ask(client, 'GET', `k${key}`)))
    for (const [at, answer] of answers.entries()) {
      const key = keys[at] as number
      const version = this.#versions.get(key)
      if (answer === (version === undefined ? null : valueOf(key, version))) continue
      if (isValue(answer))
        this.findings.push(`k${key} is ${String(answer).slice(0, 40)}, not version ${version}`)
      else error.push(String(answer))
    }
    return error[0] ?? null
  }

  async #write(client: TestConnection, key: number): Promise<ReplyValue> {
    const version = (this.#versions.get(key) ?? 0) + 1
    const answer = await ask(client, 'SET', `k${key}`, valueOf(key, version))
    if (answer === 'OK') this.#versions.set(key, version)
    return answer
  }

  /** Returns false if an operator had to restore the file. */
  async #untilRecovered(node: NodeProcess, corruption: Corruption): Promise<boolean> {
    if (await this.#isHealthyWithin(node, RECOVERY_TIMEOUT_MS)) return true
    corruption.undo()
    const client = await connectResp(node.redis)
    await Promise.race([ask(client, 'RESUME'), sleep(RECOVERY_TIMEOUT_MS)])
    client.close()
    if (!(await this.#isHealthyWithin(node, RECOVERY_TIMEOUT_MS))) {
      this.findings.push(`${node.id} did not recover although ${corruption.path} was restored`)
    }
    return false
  }

  async #isHealthyWithin(node: NodeProcess, ms: number): Promise<boolean> {
    const endMs = performance.now() + ms
    const { length } = this.#cluster.nodes
    while (performance.now() < endMs) {
      const status = await this.#cluster.status(node)
      const isHealthy = status?.groups.every(
        ({ leader, local }) => leader !== null && local?.healthy !== false,
      )
      if (status?.storage.state === 'healthy' && isHealthy === true) return true
      // A single node has no replica to repair from, so waiting cannot help.
      if (length === 1 && status?.storage.state === 'needs-operator') return false
      await sleep(POLL_MS)
    }
    return false
  }
}

function valueOf(key: number, version: number): string {
  return `${key} ${version} `.padEnd(VALUE_BYTES, String(key * 31 + version))
}

/** Whether the reply is a value and not an error. */
function isValue(answer: ReplyValue): boolean {
  return answer === null || !/^(ERR|MISCONF|CLUSTERDOWN|TRYAGAIN|LOADING|lost) /.test(String(answer))
}

async function ask(client: TestConnection, ...words: string[]): Promise<ReplyValue> {
  try {
    return await client.call(...words)
  } catch (error) {
    if (error instanceof ReplyError) return error.message
    if (error instanceof ConnectionLost) return `lost ${error.message}`
    throw error
  }
}
