/** Clients in other languages, as child processes that answer each input line with one line. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { endProcess } from '../../support/end-process.ts'

export const PROGRAMS = join(import.meta.dirname, '../../../.programs')
const WAIT_MS_MAX = 90_000

/** Concurrent calls of `ask` are answered in order. `log` has the process's standard error. */
export function startClient(t: TestContext, program: string, args: readonly string[]) {
  const child = spawn(join(PROGRAMS, program), args)
  t.after(() => endProcess(child))
  let log = ''
  child.stderr.on('data', (chunk) => {
    log += String(chunk)
  })
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  const ask = async (line: string): Promise<string> => {
    child.stdin.write(`${line}\n`)
    const answer = await lines.next()
    assert(answer.done !== true, `${program} exited:\n${log}`)
    return answer.value
  }
  return { ask, log: () => log }
}

export async function until(what: () => string, condition: () => boolean | Promise<boolean>): Promise<void> {
  for (const deadline = Date.now() + WAIT_MS_MAX; !(await condition()); await sleep(20))
    assert(Date.now() < deadline, `timed out waiting for ${what()}`)
}

/** Runs `step` again and again. The returned function stops that, and rejects if a step threw. */
export function repeat(t: TestContext, pauseMs: number, step: () => Promise<void>): () => Promise<void> {
  const stopping = new AbortController()
  const loop = async (): Promise<void> => {
    for (; !stopping.signal.aborted && !t.signal.aborted; await sleep(pauseMs)) await step()
  }
  const done = Promise.allSettled([loop()])
  return async () => {
    stopping.abort()
    const [result] = await done
    if (result.status === 'rejected') throw result.reason
  }
}
