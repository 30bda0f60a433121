/** A real node on a small filesystem of its own. Mounting needs root. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import {
  closeSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  statfsSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { type EndpointsJson, hasEndpoints, readEndpointsJson } from '../../integration/holdfast-process.ts'
import { type HoldfastProcess, launchHoldfast } from '../../support/launch-holdfast.ts'

export const MIB: number = 1024 * 1024
/** The guarantee under test: writes resume within a minute. Also the timeout of every other wait. */
const TIMEOUT_MS = 60_000
/** The rest of a filesystem is filled without writing. */
const WRITTEN_FILLER_MIB_MAX = 16

export type Filesystem = 'tmpfs' | 'ext4'

export async function until(what: string, isDone: () => boolean | Promise<boolean>): Promise<void> {
  const deadlineMs = performance.now() + TIMEOUT_MS
  while (!(await isDone())) {
    assert(performance.now() < deadlineMs, `timed out waiting until ${what}`)
    await sleep(100)
  }
}

export class SmallNode {
  readonly #root = mkdtempSync(join(tmpdir(), 'holdfast-full-'))
  readonly #mount = join(this.#root, 'mount')
  readonly directory: string = join(this.#mount, 'data')
  /** Receives standard output and standard error. */
  logPath: string = join(this.#root, 'log')
  flags: readonly string[] = []
  /** Null once the process has exited. */
  #process: HoldfastProcess | null = null
  #endpoints: EndpointsJson | null = null

  constructor(sizeMib: number, filesystem: Filesystem = 'tmpfs') {
    mkdirSync(this.#mount)
    if (filesystem === 'tmpfs') {
      execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${sizeMib}m`, 'tmpfs', this.#mount])
      return
    }
    const image = join(this.#root, 'image')
    writeFileSync(image, '')
    truncateSync(image, sizeMib * MIB)
    execFileSync('mkfs.ext4', ['-q', '-m', '0', image])
    execFileSync('mount', ['-o', 'loop', image, this.#mount])
  }

  get endpoints(): EndpointsJson {
    return this.#endpoints ?? assert.fail('the node was never started')
  }

  get freeMib(): number {
    const { bavail, bsize } = statfsSync(this.#mount)
    return (bavail * bsize) / MIB
  }

  get log(): string {
    return readFileSync(join(this.#root, 'log'), { encoding: 'utf8', flag: 'a+' })
  }

  /** A restart keeps the peer port, so that nodes that restart together find each other. */
  async start(): Promise<void> {
    rmSync(join(this.directory, 'endpoints.json'), { force: true })
    const ports = ['redis', 'milvus', 'http'].flatMap((name) => [`--${name}-port`, '0'])
    const peer = ['--peer-port', String(this.#endpoints?.peer.port ?? 0)]
    const words = ['start', '--stop-with-stdin', '--data-dir', this.directory, ...ports, ...peer]
    const outputFile = openSync(this.logPath, 'a')
    this.#process = launchHoldfast([...words, ...this.flags], { outputFile })
    closeSync(outputFile)
    void this.#process.exited.then(() => {
      this.#process = null
    })
    await until('the node serves', () => {
      if (this.#process === null) assert.fail(`the node exited:\n${this.log.slice(-2_000)}`)
      return hasEndpoints(this.directory)
    })
    this.#endpoints = await readEndpointsJson(this.directory)
  }

  async stop(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const running = this.#process
    if (running === null) return
    running.kill(signal)
    await until('the node exits', () => this.#process === null)
    if (signal === 'SIGTERM') assert.equal((await running.exited).code, 0, this.log.slice(-2_000))
  }

  async get(path: string): Promise<{ readonly status: number; readonly text: string }> {
    const { host, port } = this.endpoints.http
    const response = await fetch(`http://${host}:${port}${path}`)
    return { status: response.status, text: await response.text() }
  }

  /** Takes every free byte, as another process would. */
  takeFreeSpace(): void {
    const bulkMib = Math.floor(this.freeMib) - WRITTEN_FILLER_MIB_MAX
    if (bulkMib > 0) execFileSync('fallocate', ['--length', `${bulkMib}MiB`, join(this.#mount, 'filler')])
    const file = openSync(join(this.#mount, 'filler'), 'a')
    for (const chunk of [new Uint8Array(MIB), new Uint8Array(512)]) {
      const fill = (): never => {
        for (;;) writeSync(file, chunk)
      }
      assert.throws(fill, { code: 'ENOSPC' })
    }
    closeSync(file)
  }

  returnFreeSpace(): void {
    rmSync(join(this.#mount, 'filler'))
  }

  async remove(): Promise<void> {
    await this.stop('SIGKILL')
    execFileSync('umount', [this.#mount])
    rmSync(this.#root, { recursive: true })
  }
}

/** Resolves when every node is a voter of every group. */
export async function startCluster(nodes: readonly SmallNode[]): Promise<void> {
  const [first, ...others] = nodes
  assert(first !== undefined)
  await first.start()
  for (const node of others) {
    node.flags = [...node.flags, '--join', `127.0.0.1:${first.endpoints.peer.port}`]
    await node.start()
  }
  await until('all nodes are voters', async () => {
    const { groups } = JSON.parse((await first.get('/status')).text) as NodeStatus
    return groups.every(
      ({ replicas }) => replicas.filter(({ role }) => role !== 'learner').length === nodes.length,
    )
  })
}
