/** Runs a Bash command in a session of its own, so that a timeout or an interrupt can end every process that it started. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'

export type CommandOptions = {
  readonly directory: string
  readonly timeoutMs: number
  readonly signal: AbortSignal
  /** Receives the standard output and the standard error. */
  readonly onLine: (line: string) => void
}

/** The exit status, or why the command was ended. */
export type Exit = number | 'timeout' | 'interrupt'

/** The time between SIGTERM and SIGKILL, in which a script's exit trap can unmount and stop its servers. */
const GRACE_MS = 15_000
const POLL_MS = 50
/** A daemon that has left the session may keep the pipe open, so the last output is awaited only this long. */
const DRAIN_MS = 2_000
const TIME_FORMAT = '(%0R s; CPU time %0U s user, %0S s system)'

/** Resolves when the command has exited and no process of its session is left. */
export async function runCommand(command: string, options: CommandOptions): Promise<Exit> {
  if (options.signal.aborted) return 'interrupt'
  const script = `exec 2>&1; TIMEFORMAT='${TIME_FORMAT}'; time bash -euo pipefail -c "$0"`
  const child = spawn('bash', ['-c', script, command], {
    cwd: options.directory,
    detached: true,
    stdio: ['ignore', 'pipe', 'inherit'],
    // With NODE_TEST_CONTEXT, which a test of the runner inherits, `node --test` would run nothing.
    env: { ...process.env, NODE_TEST_CONTEXT: undefined, FORCE_COLOR: undefined },
  })
  const drained = once(createInterface({ input: child.stdout }).on('line', options.onLine), 'close')
  const { promise: ended, resolve: end, reject } = Promise.withResolvers<Exit>()
  const interrupt = (): void => end('interrupt')
  const timer = setTimeout(() => end('timeout'), options.timeoutMs)
  options.signal.addEventListener('abort', interrupt)
  child.once('exit', (status) => end(status ?? 1)).once('error', reject)
  try {
    return await ended
  } finally {
    clearTimeout(timer)
    options.signal.removeEventListener('abort', interrupt)
    if (child.pid !== undefined) await endSession(child.pid)
    await Promise.race([drained, sleep(DRAIN_MS, undefined, { ref: false })])
    child.stdout.destroy()
  }
}

/** A process group would not do, because `timeout` and job control create further groups. */
async function endSession(session: number): Promise<void> {
  for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
    const deadlineMs = performance.now() + GRACE_MS
    let left = processesOf(session)
    for (const pid of left) signalIfAlive(pid, signal)
    while (left.length > 0 && performance.now() < deadlineMs) {
      await sleep(POLL_MS)
      left = processesOf(session)
    }
    if (left.length === 0) return
  }
}

/** Omits zombies, which stay forever in a container without an init process. */
function processesOf(session: number): readonly number[] {
  const { stdout, error } = spawnSync('ps', ['-o', 'pid=,stat=', '-s', String(session)], { encoding: 'utf8' })
  if (error !== undefined) throw error
  return [...stdout.matchAll(/^ *(\d+) +[^Z ]/gm)].map(([, pid]) => Number(pid))
}

function signalIfAlive(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error
  }
}
