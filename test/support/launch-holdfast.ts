/**
 * The one launcher of real `holdfast` processes. It captures their output, and kills those that are left when this process exits.
 *
 * A test calls it through integration/holdfast-process.ts, which ties the process to the test. A node that restarts on its
 * directory is a `NodeProcess`, and `startCluster` forms a cluster of those (faults/nemesis).
 */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { MAIN } from './cli-main.ts'

/** The line that a node prints once all its ports are open. */
export const SERVING: RegExp = / is serving: .*\n/

export type ExitState = { readonly code: number | null; readonly signal: string | null }

export type HoldfastProcess = {
  readonly pid: number
  readonly out: () => string
  readonly err: () => string
  readonly exited: Promise<ExitState>
  kill(signal: NodeJS.Signals): void
  endStandardInput(): void
  /** Resolves with the output so far once it matches. Rejects if the process exits first. */
  waitForOutput(pattern: RegExp, from?: 'out' | 'err'): Promise<string>
}

export type SpawnOptions = {
  /** Added to this process's variables, of which those named `HOLDFAST_…` are not inherited. */
  readonly environment?: Readonly<Record<string, string>>
  readonly cwd?: string
  readonly userId?: number
  /** The entry point of another release. */
  readonly main?: string
  /** A command prefix that runs the rest of the command line with exec, so the process id stays the same. */
  readonly launcher?: readonly string[]
  /** Keeps only the end of each output, for a process that runs long. */
  readonly outputCharsMax?: number
  /** A file descriptor that receives both outputs, which are then not captured. */
  readonly outputFile?: number
}

/** Far longer than any step takes on a busy host, so only a hung process reaches it. */
const WAIT_TIMEOUT_MS = 60_000

const alive = new Set<ChildProcess>()
process.on('exit', () => {
  for (const child of alive) child.kill('SIGKILL')
})

export function launchHoldfast(words: readonly string[], options: SpawnOptions = {}): HoldfastProcess {
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('HOLDFAST_'))
  const command = [...(options.launcher ?? []), process.execPath, options.main ?? MAIN, ...words]
  const output = options.outputFile ?? 'pipe'
  const child = spawn(command[0] as string, command.slice(1), {
    stdio: ['pipe', output, output],
    env: { ...Object.fromEntries(inherited), ...options.environment },
    ...(options.cwd === undefined ? {} : { cwd: options.cwd }),
    ...(options.userId === undefined ? {} : { uid: options.userId, gid: options.userId }),
  })
  alive.add(child.once('exit', () => alive.delete(child)))
  const text = { out: '', err: '' }
  const listeners = new Set<() => void>()
  const collect = (name: 'out' | 'err') => (chunk: Buffer) => {
    text[name] += String(chunk)
    for (const listener of listeners) listener()
    if (options.outputCharsMax !== undefined) text[name] = text[name].slice(-options.outputCharsMax)
  }
  child.stdout?.on('data', collect('out'))
  child.stderr?.on('data', collect('err'))
  child.stdin?.on('error', () => undefined)
  const exited = exitOf(child)
  return {
    // A getter, so that a spawn failure is reported later, to the caller that waits for the process.
    get pid() {
      return child.pid ?? assert.fail('no process was started')
    },
    out: () => text.out,
    err: () => text.err,
    exited,
    kill: (signal) => void child.kill(signal),
    endStandardInput: () => void child.stdin?.end(),
    waitForOutput: (pattern, from = 'out') =>
      waitForOutput(pattern, () => text[from], text, listeners, exited),
  }
}

function exitOf(child: ChildProcess): Promise<ExitState> {
  return new Promise((resolve, reject) => {
    child.once('close', (code, signal) => resolve({ code, signal }))
    child.once('error', reject)
  })
}

function waitForOutput(
  pattern: RegExp,
  read: () => string,
  all: { readonly out: string; readonly err: string },
  listeners: Set<() => void>,
  exited: Promise<ExitState>,
): Promise<string> {
  return new Promise((resolve, reject) => {
    const finish = (settle: () => void): void => {
      clearTimeout(timer)
      listeners.delete(check)
      settle()
    }
    const fail = (why: string): void =>
      finish(() => reject(new Error(`${why} before ${pattern}\n--- out\n${all.out}\n--- err\n${all.err}`)))
    const check = (): void => {
      if (pattern.test(read())) finish(() => resolve(read()))
    }
    const timer = setTimeout(() => fail(`timed out after ${WAIT_TIMEOUT_MS} ms`), WAIT_TIMEOUT_MS)
    listeners.add(check)
    check()
    exited.then(
      ({ code, signal }) => {
        check()
        fail(`the process exited (${code ?? signal})`)
      },
      (error: unknown) => fail(String(error)),
    )
  })
}
