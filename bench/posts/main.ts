/**
 * An application like the quick start's, from four processes and as a user with limited grants, followed by a consistency check.
 * A round includes the jobs of its requests. Needs bench/application/setup.sh.
 *
 *   node bench/posts/main.ts [--no-signals] [--callers 8] [--think-ms 5] [--rounds 3] [--seconds 10]
 *     [--warm-up 12000] [--posts 10000] [--profile DIRECTORY]
 *
 * `--callers` is per process, `--think-ms` is a mean, and `--warm-up` is a number of requests. Each request to Holdfast has an abort
 * signal; `--no-signals` adds Holdfast without them.
 */
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { numberOption } from '../../tools/number-option.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { holdfastServer, type MeasuredServer, postgresServer } from '../application/servers.ts'
import { commonFlags, flag, HOLDFAST, POSTGRES, startBenchmark } from '../runner/benchmark.ts'
import { type Contender, compare, warmUp } from '../runner/compare.ts'
import { startTaskProcess, type TaskProcess } from '../runner/task-process.ts'
import type { Done, Setup, Task } from './application-process.ts'
import { loadHoldfast, NODE_VARIABLES } from './holdfast-store.ts'
import { loadPostgres } from './postgres-store.ts'
import { checkConsistency, initialDrafts, type Ledger, type Post, PROCESSES } from './workload.ts'

type Loaded = { readonly server: MeasuredServer; readonly dump: () => Promise<Post[]> }
type Store = Contender & Loaded & { readonly ledgers: readonly Ledger[] }

const { values } = parseArgs({
  options: {
    ...commonFlags(3, 10),
    callers: flag('8'),
    'think-ms': flag('5'),
    'warm-up': flag('12000'),
    posts: flag('10000'),
    'no-signals': { type: 'boolean', default: false },
    profile: { type: 'string' },
  },
})
const { rounds, ms, report } = startBenchmark(values)
const option = (name: 'callers' | 'think-ms' | 'posts' | 'warm-up'): number =>
  numberOption(`--${name}`, values[name])
const shape = { callers: option('callers'), thinkMs: option('think-ms'), initialPosts: option('posts') }
await using running = new AsyncDisposableStack()

async function load(store: Setup['store']): Promise<Loaded> {
  const drafts = initialDrafts(shape.initialPosts)
  if (store === 'postgres') {
    const server = running.use(await postgresServer(512))
    return { server, dump: await loadPostgres(server.url, drafts) }
  }
  const server = running.use(await holdfastServer(values.profile, undefined, NODE_VARIABLES))
  return { server, dump: await loadHoldfast(PROJECT_ROOT, server, drafts) }
}

async function start(name: string, store: Setup['store'], hasSignals: boolean): Promise<Store> {
  console.error(`loading ${name}`)
  const loaded = await load(store)
  const processes: TaskProcess<Task, Done>[] = []
  for (let number = 0; number < PROCESSES; number++) {
    const setup: Setup = { ...shape, name: `p${number}`, store, hasSignals, url: loaded.server.url }
    processes.push(
      running.use(await startTaskProcess(join(import.meta.dirname, 'application-process.ts'), setup)),
    )
  }
  const ledgers: Ledger[] = []
  let poolSize = shape.callers
  return {
    ...loaded,
    name,
    ledgers,
    clientPids: processes.map(({ pid }) => pid),
    resizePool: store === 'postgres' ? (size) => void (poolSize = size) : undefined,
    async run(extent) {
      const [task, startMs] = [
        { ...extent, calls: (extent.calls ?? 0) / PROCESSES, poolSize },
        performance.now(),
      ]
      const done = await Promise.all(processes.map((one) => one.run(task)))
      ledgers.push(...done)
      return { elapsedMs: performance.now() - startMs, latenciesMs: done.flatMap((one) => one.latenciesMs) }
    },
  }
}

const stores = [await start(HOLDFAST, 'holdfast', true)]
if (values['no-signals']) stores.push(await start('No signals', 'holdfast', false))
stores.push(await start(POSTGRES, 'postgres', false))
await warmUp(stores, option('warm-up'))
const results = await compare('Requests', stores, { callers: shape.callers, rounds, ms })
for (const { name, dump, ledgers } of stores) {
  const posts = await dump()
  checkConsistency(posts, shape.initialPosts, ledgers)
  console.error(`${name} is consistent with ${posts.length} posts`)
}
report('posts', { Requests: results })
