/** Starts real `holdfast` processes for a test, and stops them when it ends. */

import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { createConnection, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import {
  type ExitState,
  type HoldfastProcess,
  launchHoldfast,
  SERVING,
  type SpawnOptions,
} from '../support/launch-holdfast.ts'

export type { HoldfastProcess, SpawnOptions }

export const ANY_PORTS: readonly string[] = ['redis-port', 'milvus-port', 'http-port', 'peer-port'].flatMap(
  (name) => [`--${name}`, '0'],
)

export function startHoldfast(
  t: TestContext,
  words: readonly string[],
  options: SpawnOptions = {},
): HoldfastProcess {
  const started = launchHoldfast(words, options)
  const end = async (): Promise<void> => {
    started.kill('SIGKILL')
    await started.exited
  }
  endsOf(t).push(end)
  t.after(end)
  return started
}

/** Runs the command to completion. */
export async function runHoldfast(
  t: TestContext,
  words: readonly string[],
  options: SpawnOptions = {},
): Promise<ExitState & { readonly out: string; readonly err: string }> {
  const started = startHoldfast(t, words, options)
  const exit = await started.exited
  return { ...exit, out: started.out(), err: started.err() }
}

/** Starts a node on free ports, and resolves when it serves. */
export async function startNodeProcess(
  t: TestContext,
  directory: string,
  words: readonly string[] = [],
  options: SpawnOptions = {},
): Promise<HoldfastProcess> {
  const started = startHoldfast(t, ['start', '--data-dir', directory, ...ANY_PORTS, ...words], options)
  await started.waitForOutput(SERVING)
  return started
}

export async function temporaryDirectory(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-test-'))
  // Hooks run in registration order, so first stop the processes that may still write to the directory.
  t.after(async () => {
    for (const end of endsOf(t)) await end()
    await rm(directory, { recursive: true, force: true })
  })
  return directory
}

const processEnds = new WeakMap<TestContext, (() => Promise<void>)[]>()

/** The functions that stop the processes of this test. */
function endsOf(t: TestContext): (() => Promise<void>)[] {
  const known = processEnds.get(t) ?? []
  processEnds.set(t, known)
  return known
}

export type EndpointsJson = {
  readonly nodeId: string
  readonly pid: number
  readonly redis: { readonly host: string; readonly port: number }
  readonly milvus: { readonly host: string; readonly port: number } | null
  readonly http: { readonly host: string; readonly port: number }
  readonly peer: { readonly host: string; readonly port: number }
  readonly eraft?: { readonly host: string; readonly port: number }
}

export async function readEndpointsJson(directory: string): Promise<EndpointsJson> {
  return JSON.parse(await readFile(join(directory, 'endpoints.json'), 'utf8')) as EndpointsJson
}

export function hasEndpoints(directory: string): boolean {
  return existsSync(join(directory, 'endpoints.json'))
}

/** Listens on a free port for the duration of the test, and returns the port. */
export async function occupyPort(t: TestContext): Promise<number> {
  const server = createServer()
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.after(() => new Promise((resolve) => server.close(resolve)))
  const address = server.address()
  assert(address !== null && typeof address === 'object')
  return address.port
}

export function isListening(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createConnection({ host: '127.0.0.1', port })
    socket.once('connect', () => {
      socket.destroy()
      resolve(true)
    })
    socket.once('error', () => resolve(false))
  })
}

export function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return true
  } catch {
    return false
  }
}
