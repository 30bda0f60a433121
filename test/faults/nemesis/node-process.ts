/**
 * One real `holdfast start` process that can be killed, frozen and restarted on its directory.
 *
 * No process is leaked: each is killed when this process exits, and if this process is killed, each stops because its
 * standard input closes. The most recent log lines are kept for failure reports.
 */

import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type ExitState,
  type HoldfastProcess,
  launchHoldfast,
  SERVING,
} from '../../support/launch-holdfast.ts'

export type Endpoint = { readonly host: string; readonly port: number }
export type Exit = ExitState

export type NodeProcessOptions = {
  readonly id: string
  readonly directory: string
  /** In addition to --node-id and --data-dir. */
  readonly flags: readonly string[]
  readonly environment: Readonly<Record<string, string>>
  /** A command prefix that executes the node in the same process, for example in another namespace. */
  readonly launcher?: readonly string[]
  /** The entry point of another checkout. Defaults to that of this one. */
  readonly program?: string
}

type EndpointsJson = {
  readonly pid: number
  readonly redis: Endpoint
  readonly http: Endpoint
  readonly peer: Endpoint
}

const LOG_CHARS_KEPT = 100_000

// Exiting runs the handlers that kill the nodes and remove their files.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130))

export class NodeProcess {
  readonly id: string
  readonly directory: string
  readonly #options: NodeProcessOptions
  /** The current or most recent process. */
  #process: HoldfastProcess | null = null
  #isRunning = false
  #exited: Promise<Exit> = Promise.resolve({ code: 0, signal: null })
  #endpoints: EndpointsJson | null = null
  /** The duration of the last startup, for the run's report. */
  lastStartMs = 0

  constructor(options: NodeProcessOptions) {
    this.#options = options
    this.id = options.id
    this.directory = options.directory
  }

  get isRunning(): boolean {
    return this.#isRunning
  }

  get pid(): number {
    return this.#running().pid
  }

  /** The endpoint of the last start. Clients of a killed node may still try it. */
  get redis(): Endpoint {
    return this.#known().redis
  }

  get http(): Endpoint {
    return this.#known().http
  }

  get peer(): Endpoint {
    return this.#known().peer
  }

  /** Resolves with the exit status of the current or most recent process. */
  get exited(): Promise<Exit> {
    return this.#exited
  }

  get log(): string {
    const text = this.#process === null ? '' : this.#process.out() + this.#process.err()
    return text.replace(/.+\n?/g, (line) => `${this.id} | ${line.trimEnd()}\n`)
  }

  /** Resolves when the node serves. */
  async start(moreFlags: readonly string[] = []): Promise<void> {
    assert(!this.#isRunning, `node ${this.id} is already running`)
    const startedMs = performance.now()
    const started = this.#launch(moreFlags)
    await started.waitForOutput(SERVING).catch((error: unknown) => {
      throw new Error(`node ${this.id}: ${(error as Error).message}`)
    })
    this.#endpoints = JSON.parse(
      await readFile(join(this.directory, 'endpoints.json'), 'utf8'),
    ) as EndpointsJson
    assert.equal(this.#endpoints.pid, started.pid)
    this.lastStartMs = performance.now() - startedMs
  }

  /** Resolves when the process has exited. */
  async kill(): Promise<void> {
    this.signal('SIGKILL')
    await this.#exited
  }

  async terminate(): Promise<Exit> {
    this.signal('SIGTERM')
    return this.#exited
  }

  signal(signal: NodeJS.Signals): void {
    this.#running().kill(signal)
  }

  #launch(moreFlags: readonly string[]): HoldfastProcess {
    const { id, directory, flags, environment, launcher = [], program } = this.#options
    const words = [
      'start',
      '--node-id',
      id,
      '--data-dir',
      directory,
      '--stop-with-stdin',
      ...flags,
      ...moreFlags,
    ]
    const options = { environment, launcher, outputCharsMax: LOG_CHARS_KEPT }
    this.#process = launchHoldfast(words, program === undefined ? options : { ...options, main: program })
    this.#isRunning = true
    this.#exited = this.#process.exited.then((exit) => {
      this.#isRunning = false
      return exit
    })
    return this.#process
  }

  #running(): HoldfastProcess {
    return (this.#isRunning ? this.#process : null) ?? assert.fail(`node ${this.id} is not running`)
  }

  #known(): EndpointsJson {
    return this.#endpoints ?? assert.fail(`node ${this.id} has never been started`)
  }
}
