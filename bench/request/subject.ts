/** One subject of the request benchmark: an application process, and the server that it uses, if any. */
import { join } from 'node:path'
import {
  holdfastServer,
  type MeasuredServer,
  postgresServer,
  temporaryDirectory,
} from '../application/servers.ts'
import { startTaskProcess } from '../application/task-process.ts'
import { cpuMicroseconds } from '../probes/process-usage.ts'
import { probeEnvironment } from '../probes/thread-profiles.ts'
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
  const child = await startTaskProcess<Task, Done>(
    join(import.meta.dirname, 'application-process.ts'),
    setup,
    probeEnvironment(),
  )
  const { pid, run } = child
  return {
    calls: child.firstMessage as CallName[],
    probed: HANDLES.includes(name) ? [pid, ...(server === undefined ? [] : [server.pid])] : [],
    run,
    cpuUs: () => cpuMicroseconds([pid]) + (server?.cpuUs() ?? 0),
    stop: () => child.stop().then(() => server?.stop()),
  }
}
