/** One subject of the request benchmark: an application process, and the server that it uses, if any. */
import assert from 'node:assert/strict'
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { endProcess } from '../../test/support/end-process.ts'
import {
  holdfastServer,
  type MeasuredServer,
  postgresServer,
  temporaryDirectory,
} from '../application/servers.ts'
import { cpuMicroseconds } from '../process-usage.ts'
import { probeEnvironment } from '../thread-profiles.ts'
import type { Done, Setup, Task } from './application-process.ts'
import { HANDLES, type SubjectName } from './report.ts'
import type { CallName } from './workload.ts'

export type Subject = {
  readonly calls: readonly CallName[]
  /** The processes that run Holdfast's code. */
  readonly probed: readonly number[]
  run(task: Task): Promise<Done>
  /** Of the application and the server together. */
  cpuUs(): number
  stop(): Promise<void>
}

export async function startSubject(name: SubjectName, root: string, users: number): Promise<Subject> {
  let server: MeasuredServer | undefined
  if (name === 'postgres') server = await postgresServer(512)
  if (name === 'connect')
    server = await holdfastServer(undefined, join(root, 'src/cli/main.js'), probeEnvironment())
  const setup: Setup = { name, root, users, location: server?.url ?? join(temporaryDirectory(), 'data') }
  const child = fork(join(import.meta.dirname, 'application-process.ts'), [JSON.stringify(setup)], {
    env: { ...process.env, ...probeEnvironment() },
  })
  const exited = once(child, 'exit').then(() => assert.fail(`the application of ${name} exited`))
  const reply = async (): Promise<unknown> => (await Promise.race([once(child, 'message'), exited]))[0]
  const pid = child.pid as number
  return {
    calls: (await reply()) as CallName[],
    probed: HANDLES.includes(name) ? [pid, ...(server === undefined ? [] : [server.pid])] : [],
    run: (task) => {
      child.send(task)
      return reply() as Promise<Done>
    },
    cpuUs: () => cpuMicroseconds([pid]) + (server?.cpuUs() ?? 0),
    stop: () => endProcess(child).then(() => server?.stop()),
  }
}
