/** An application process of busy-cluster.ts. It runs each task that it receives with the client of the checkout in its argument. */
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type * as Pool from '../../src/client/host-pool.ts'
import type * as Library from '../../src/connect.ts'

export type BusyTask = {
  readonly call: 'update' | 'scan' | 'delete'
  readonly url: string
  readonly options: Library.ConnectOptions
  readonly callers: number
  /** Each caller makes at least one call. */
  readonly durationMs: number
}
export type BusyResult = { readonly perSecond: number; readonly ejections: number; readonly attempts: number }

const load = (path: string): Promise<unknown> =>
  import(pathToFileURL(join(process.argv[2] as string, path)).href)
const { connect, increment } = (await load('src/connect.ts')) as typeof Library
const { HostPool } = (await load('src/client/host-pool.ts')) as typeof Pool

// `connect()` has no public events, so count the ejections where both releases make them.
let ejections = 0
const failed = Reflect.get(HostPool.prototype, 'failed')
HostPool.prototype.failed = function (host, reason): void {
  const wasEjected = this.isEjected(host)
  failed.call(this, host, reason)
  if (!wasEjected && this.isEjected(host)) ejections += 1
}

// A repeated scan or delete runs again on its node. Unlike CPU time, that count does not vary with the compiler's choices.
let attempts = 0
const countAttempt = Reflect.get(HostPool.prototype, 'countAttempt')
HostPool.prototype.countAttempt = function (host, operation, change): void {
  countAttempt.call(this, host, operation, change)
  // Up to release 0.11, a delete is an operation of its own.
  if (change === 1 && ['count', 'rowCommits', 'delete'].includes(operation)) attempts += 1
}

/** Up to release 0.11, `delete` takes the conditions. */
const deleteMatching = (table: Library.Collection): Promise<unknown> =>
  Object.hasOwn(table, 'deleteMany') ? table.deleteMany(nextFilter()) : table.delete(nextFilter() as never)

/** Gives each scan its own pattern, because a node caches the result of a filter. */
const nextFilter = (): { filter: string } => ({ filter: `body like "%of%_absent ${scans++}%"` })
let scans = 0

async function run({ call, url, options, callers, durationMs }: BusyTask): Promise<BusyResult> {
  const db = await connect(url, { deadlineMs: 60_000, ...options })
  const startedMs = performance.now()
  let calls = 0
  ejections = 0
  attempts = 0
  const work = async (): Promise<void> => {
    do {
      if (call === 'update') await db.tables.get('counters').update([1], { n: increment(1) })
      else if (call === 'scan') await db.tables.get('texts').count(nextFilter())
      else await deleteMatching(db.tables.get('texts'))
      calls += 1
    } while (performance.now() < startedMs + durationMs)
  }
  await Promise.all(Array.from({ length: callers }, work))
  const perSecond = (calls / (performance.now() - startedMs)) * 1_000
  await db.close()
  return { perSecond, ejections, attempts }
}

process.on('message', (task: BusyTask) => void run(task).then((result) => process.send?.(result)))
