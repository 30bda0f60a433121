/** A child process that takes its setup as a JSON argument, sends one message when it is ready, and then answers one task at a time. */
import assert from 'node:assert/strict'
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { endProcess } from '../../test/support/end-process.ts'

export type TaskProcess<Task, Done> = AsyncDisposable & {
  readonly pid: number
  readonly firstMessage: unknown
  /** Rejects if the process exits. */
  readonly run: (task: Task) => Promise<Done>
}

/** `launcher` is the prefix of a command line, such as `taskset -c 0`. It must run the command in its own process. */
export async function startTaskProcess<Task extends object, Done>(
  path: string,
  setup: { readonly name: string },
  variables: Readonly<Record<string, string>> = {},
  launcher: readonly string[] = [],
): Promise<TaskProcess<Task, Done>> {
  // A reply can hold 100,000 latencies, which JSON would encode too slowly.
  const options = { env: { ...process.env, ...variables }, serialization: 'advanced' } as const
  const [execPath, ...execArgv] = [...launcher, process.execPath, ...process.execArgv]
  const child = fork(path, [JSON.stringify(setup)], { ...options, execPath, execArgv })
  const exited = once(child, 'exit').then(() => assert.fail(`the application process ${setup.name} exited`))
  const reply = async (): Promise<unknown> => (await Promise.race([once(child, 'message'), exited]))[0]
  return {
    pid: child.pid as number,
    firstMessage: await reply(),
    run: (task) => {
      child.send(task)
      return reply() as Promise<Done>
    },
    [Symbol.asyncDispose]: () => endProcess(child),
  }
}

/** The child's side. A task that fails ends the process. */
export function answerTasks<Task>(
  run: (task: Task) => Promise<unknown>,
  firstMessage: unknown = 'ready',
): void {
  process.on('message', (task: Task) => void run(task).then((result) => process.send?.(result)))
  process.send?.(firstMessage)
}
