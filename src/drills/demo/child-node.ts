/**
 * One node of a demo: a real `holdfast start` process. It runs in its own process group, so that Ctrl-C
 * reaches only the demo, which then stops the nodes gracefully. It exits when its standard input closes, so
 * that a killed demo leaves no orphans.
 */
import { type ChildProcess, type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { fileURLToPath } from 'node:url'
import { type StorageError, storageError } from '../../base/errors/errors.ts'
import { type Endpoints, readEndpoints } from '../../runtime/endpoints-file.ts'
import { ALLOCATOR, YOUNG_SPACE } from '../../runtime/process-settings.js'

const SERVE_TIMEOUT_MS = 60_000
const READY_PATTERN = / is serving: /

export type ChildExit = { readonly code: number | null; readonly signal: string | null }

export type ChildNode = {
  readonly id: string
  readonly pid: number
  /** Rejects if the process exits or times out before it serves. */
  readonly serving: Promise<Endpoints>
  /** Never rejects. */
  readonly exited: Promise<ChildExit>
  stop(signal: NodeJS.Signals): void
  /** Sends a message to a node that runs a `program`. */
  send(message: object): void
}

export type ChildOptions = {
  readonly id: string
  readonly directory: string
  readonly flags: readonly string[]
  readonly onLine: (line: string) => void
  readonly environment?: NodeJS.ProcessEnv
  /** The entry point to run instead of `holdfast`. It gets an IPC channel. */
  readonly program?: URL
  /** Receives the messages of a `program`. */
  readonly onMessage?: (message: unknown) => void
  /** The start of a command line that runs the rest of it under the same process ID. */
  readonly launcher?: readonly string[]
}

/** The arguments with which Node.js runs this program again. */
export function holdfastArguments(
  words: readonly string[],
  program: URL = new URL('../../cli/main.js', import.meta.url),
): string[] {
  return [...process.execArgv, fileURLToPath(program), ...words]
}

export function startChild(options: ChildOptions): ChildNode {
  const { id, directory, flags, onLine, onMessage, environment, program, launcher = [] } = options
  // `holdfast start` applies these settings by executing itself again, which would close a program's IPC channel.
  const needsSettings = program !== undefined && process.platform === 'linux'
  const [command, ...words] = [
    ...launcher,
    process.execPath,
    ...(needsSettings ? [YOUNG_SPACE] : []),
    ...holdfastArguments(['start', ...flags], program),
  ]
  const child = spawn(command as string, words, {
    stdio: program === undefined ? 'pipe' : ['pipe', 'pipe', 'pipe', 'ipc'],
    detached: true,
    env: { ...(needsSettings && ALLOCATOR), ...(environment ?? childEnvironment(process.env)) },
  }) as ChildProcessWithoutNullStreams
  const exited = new Promise<ChildExit>((resolve) => {
    child.once('close', (code, signal) => resolve({ code, signal }))
    child.once('error', (error) => {
      onLine(`failed to start: ${error.message}`)
      resolve({ code: null, signal: null })
    })
  })
  // `exited` reports the exit, so a broken pipe can be ignored.
  child.stdin.on('error', () => undefined)
  const ready = new Promise<void>((resolve) => {
    forEachLine(child.stdout, (line) => {
      onLine(line)
      if (READY_PATTERN.test(line)) resolve()
    })
  })
  forEachLine(child.stderr, onLine)
  if (onMessage !== undefined) child.on('message', onMessage)
  return {
    id,
    pid: child.pid ?? 0,
    serving: waitUntilServing(id, directory, child, ready, exited),
    exited,
    stop: (signal) => void child.kill(signal),
    send: (message) => void child.send(message),
  }
}

/** Removes the variables that would make the demo's nodes join another cluster or share one identity. */
function childEnvironment(environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const {
    HOLDFAST_JOIN: _join,
    HOLDFAST_CONFIG: _config,
    HOLDFAST_ADVERTISE_HOST: _host,
    HOLDFAST_ANNOUNCE_REDIS: _announced,
    ...rest
  } = environment
  return rest
}

async function waitUntilServing(
  id: string,
  directory: string,
  child: ChildProcess,
  ready: Promise<void>,
  exited: Promise<ChildExit>,
): Promise<Endpoints> {
  let timer: NodeJS.Timeout | undefined
  const late = new Promise<string>((resolve) => {
    timer = setTimeout(() => resolve(`was not ready within ${SERVE_TIMEOUT_MS / 1_000} s`), SERVE_TIMEOUT_MS)
  })
  const ended = exited.then((exit) => `${describeExit(exit)} during startup`)
  const fault = await Promise.race([ready.then(() => null), ended, late])
  clearTimeout(timer)
  if (fault !== null) throw notServing(id, fault)
  const endpoints = await readEndpoints(directory)
  if (endpoints === null || endpoints.pid !== child.pid) throw notServing(id, 'did not write endpoints.json')
  return endpoints
}

export function describeExit({ code, signal }: ChildExit): string {
  if (signal !== null) return `was killed by ${signal}`
  return code === null ? 'could not be spawned' : `exited with code ${code}`
}

function notServing(id: string, fault: string): StorageError {
  return storageError('connectionFailed', {
    message: `node ${id} ${fault}`,
    healsByItself: false,
    hint: `See the log lines prefixed with ${id} above.`,
  })
}

function forEachLine(stream: Readable, onLine: (line: string) => void): void {
  createInterface({ input: stream, crlfDelay: Number.POSITIVE_INFINITY }).on('line', onLine)
}
