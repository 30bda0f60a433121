/** The parent's side of a store's process. A task that fails, crashes the process or times out throws. */
import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { endProcess } from '../../test/support/end-process.ts'
import type { StoreAnswers, StoreReply, StoreTask } from './store-task.ts'

const MAIN = fileURLToPath(new URL('store-process.ts', import.meta.url))
/** Only ends a task that hangs. */
const TASK_MS_MAX = 300_000

export class BuildTimeout extends Error {}

export class StoreClient {
  readonly #child: ChildProcess = fork(MAIN)

  get pid(): number {
    return this.#child.pid ?? assert.fail('the process did not start')
  }

  async run<Kind extends StoreTask['kind']>(
    task: Extract<StoreTask, { readonly kind: Kind }>,
    timeoutMs = TASK_MS_MAX,
  ): Promise<StoreAnswers[Kind]> {
    this.#child.send(task)
    const settled = new AbortController()
    const { signal } = settled
    const exited = once(this.#child, 'exit', { signal }).then(([code, killed]: unknown[]) =>
      assert.fail(`the store's process exited: ${String(code ?? killed)}`),
    )
    const timedOut = sleep(timeoutMs, undefined, { signal }).then(() => {
      const message = `the ${task.kind} task timed out after ${timeoutMs / 1_000} s`
      throw task.kind === 'build' ? new BuildTimeout(message) : new Error(message)
    })
    const replied = once(this.#child, 'message', { signal })
    const [reply] = (await Promise.race([replied, exited, timedOut]).finally(() => settled.abort())) as [
      StoreReply,
    ]
    if ('failure' in reply) throw new Error(reply.failure)
    return reply.answer as StoreAnswers[Kind]
  }

  close(): Promise<void> {
    return endProcess(this.#child)
  }
}
