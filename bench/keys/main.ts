/**
 * Compares Holdfast's keys with Redis, Kvrocks and etcd. Needs `bash tools/setup-debian.sh bench`, `bash tools/setup-conda.sh kvrocks redis-7.2`
 * and about 20 minutes.
 *
 *   node bench/keys/main.ts [--only STORES] [--tests set,get,incr,hset] [--pipelines 1,16] [--keys 100000] [--rounds 5] [--seconds 2]
 *
 * stores/subjects.ts lists the stores. Clusters of three are suspended while another store is measured.
 * An error reply or a missing value ends the run.
 */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import type { LoadTest } from '../../src/drills/bench/resp-requests.ts'
import { programOf } from '../../test/compatibility/differential/redis-server.ts'
import { numberOption } from '../../tools/number-option.ts'
import { choose } from '../choose.ts'
import { LoadClient } from '../load/load-client.ts'
import { figuresOf, type LoadTask, loadTitle } from '../load/load-task.ts'
import { measureDisk } from '../probes/disk-rate.ts'
import { short } from '../reports/markdown.ts'
import type { Figures, StoreRounds } from '../reports/rounds.ts'
import { commonFlags, flag, numberList, startBenchmark } from '../runner/benchmark.ts'
import { takeTurns } from '../runner/compare.ts'
import { etcdVersion } from '../stores/etcd-server.ts'
import { IdleClusters } from '../stores/idle-clusters.ts'
import { SUBJECT_NAMES, type Subject, startSubjects } from '../stores/subjects.ts'

const KVROCKS = join(import.meta.dirname, '../../.programs/kvrocks/bin/kvrocks')
const TESTS = ['set', 'get', 'incr', 'hset'] as const
const CLIENTS = 50
const VALUE_BYTES = 128
const FILL_PIPELINE = 64
const DISK_MS = 500
const WARM_UP_SHARE = 0.2

const { values } = parseArgs({
  options: {
    ...commonFlags(5, 2),
    keys: flag('100000'),
    only: flag(SUBJECT_NAMES.join()),
    tests: flag(TESTS.join()),
    pipelines: flag('1,16'),
  },
})
const { rounds, ms, report } = startBenchmark(values)
const keys = numberOption('--keys', values.keys)
const tests = choose('--tests', values.tests, TESTS)
const pipelines = numberList('--pipelines', values.pipelines)

await using running = new AsyncDisposableStack()
const { subjects } = running.adopt(
  await startSubjects(choose('--only', values.only, SUBJECT_NAMES)),
  (started) => started.stop(),
)
const client = running.adopt(new LoadClient(), (one) => one.close())
const idle = new IdleClusters(subjects)

async function run(
  subject: Subject,
  task: Pick<LoadTask, 'test' | 'pipeline' | 'order' | 'extent' | 'fence'>,
): Promise<Figures> {
  const { protocol, pids } = subject
  const shape = { clients: CLIENTS, valueBytes: VALUE_BYTES, keys }
  return figuresOf(await client.run({ protocol, pids, ...(await subject.address()), ...shape, ...task }))
}

async function measure(subject: Subject, test: LoadTest, pipeline: number): Promise<Figures> {
  await idle.runOnly(subject)
  // A resumed cluster may have a new leader, whose code and caches are cold.
  const warmUpMs = subject.settle === undefined ? ms * WARM_UP_SHARE : ms
  const fence = subject.fence === undefined || test === 'get' ? {} : { fence: subject.fence }
  return run(subject, { test, pipeline, order: 'random', extent: { warmUpMs, measureMs: ms }, ...fence })
}

function peerVersions(): readonly string[] {
  const uses = (prefix: string): boolean => subjects.some(({ name }) => name.startsWith(prefix))
  const versionOf = (program: string): string =>
    /\d+\.\d+\.\d+/.exec(execFileSync(program, ['--version'], { encoding: 'utf8' }))?.[0] ?? ''
  return [
    ...(uses('redis') ? [`Redis ${versionOf(programOf('7.2'))}`] : []),
    ...(uses('kvrocks') ? [`Kvrocks ${versionOf(KVROCKS)}`] : []),
    ...(uses('etcd') ? [`etcd ${etcdVersion() ?? ''}`] : []),
  ]
}

// Every GET must find its key.
for (const subject of subjects) {
  console.error(`filling ${subject.name} with ${keys} keys`)
  await run(subject, { test: 'set', pipeline: FILL_PIPELINE, order: 'inTurn', extent: { requests: keys } })
}
const loads: Record<string, StoreRounds> = {}
for (const test of tests)
  for (const pipeline of pipelines) {
    const title = loadTitle(test.toUpperCase(), pipeline)
    const able = subjects.filter((subject) => subject.tests.includes(test))
    // An unmeasured round covers JIT compilation and the initial growth of files.
    for (const subject of able) await measure(subject, test, pipeline)
    loads[title] = await takeTurns(title, able, rounds, (subject) => measure(subject, test, pipeline))
  }
const method = [
  `${rounds} rounds of ${ms / 1_000} s`,
  ...peerVersions(),
  `${CLIENTS} connections, ${VALUE_BYTES}-byte values, ${short(keys)} keys`,
  `a disk that sustained ${short(measureDisk(DISK_MS).syncsPerSecond)} syncs/s`,
]
report('keys', loads, method.join(', '))
