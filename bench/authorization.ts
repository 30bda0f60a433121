/**
 * The cost of authorization: a stored user with key patterns and collection grants against `root`, which skips the
 * checks. Both load the same node in alternating order, and ratios are taken within a round.
 *
 *   node bench/authorization.ts [--rounds 11] [--seconds 1]
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { ConsistencyLevelEnum, type MilvusClient } from '@zilliz/milvus2-sdk-node'
import {
  type ClientWork,
  type Login,
  withClients,
  withMilvus,
} from '../test/compatibility/fixtures/clients.ts'
import { succeeded } from '../test/integration/milvus-client.ts'
import { denied } from '../test/integration/rbac-node.ts'
import { numberOption } from '../tools/number-option.ts'
import type { LoadFigures } from './load/load-task.ts'
import { cpuMicroseconds } from './probes/process-usage.ts'
import { summarize } from './reports/rounds.ts'
import { fill, printRows, type Row, taskFor, withLoad, withNode } from './stores/own-node.ts'

type Figures = Pick<LoadFigures, 'requestsPerSecond' | 'cpuUsPerRequest'>
type Load = () => Promise<Figures>

const ROOT: Login = { username: 'root', password: 'root-secret' }
const USER: Login = { username: 'app', password: 'app-secret' }
const KEYS = 100_000
/** The matching pattern and grant come last. */
const PREFIXES = ['cache', 'queue', 'session', 'bench']
const COLLECTIONS = ['articles', 'images', 'products', 'vectors']
/** A small collection makes a search cheap, which is the worst case for the ratio. */
const ROWS = 1_000
const DIMENSION = 128
const SEARCH = { collection_name: 'vectors', limit: 10 }
const SEARCH_CONCURRENCY = 8
const WARM_UP_ROUNDS = 2

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '11' }, seconds: { type: 'string', default: '1' } },
})
const rounds = numberOption('--rounds', values.rounds)
const measureMs = numberOption('--seconds', values.seconds) * 1_000

const vectorOf = (id: number): number[] =>
  Array.from({ length: DIMENSION }, (_, at) => Math.sin(id * (at + 1)))

const prepare: ClientWork = async (redis, milvus) => {
  const { collection_name } = SEARCH
  await succeeded(milvus.createCollection({ collection_name, dimension: DIMENSION }))
  const data = Array.from({ length: ROWS }, (_, id) => ({ id, vector: vectorOf(id) }))
  await succeeded(milvus.insert({ collection_name, data }))
  await succeeded(
    milvus.search({ ...SEARCH, data: vectorOf(0), consistency_level: ConsistencyLevelEnum.Strong }),
  )
  await succeeded(milvus.createRole({ roleName: 'reader' }))
  const grant = { role: 'reader', privilege: 'CollectionReadOnly', db_name: 'default' }
  for (const name of COLLECTIONS)
    await succeeded(milvus.grantPrivilegeV2({ ...grant, collection_name: name }))
  const rules = [...PREFIXES.map((prefix) => `~${prefix}:*`), '+@read', '+info', 'role:reader']
  await redis.call('ACL', 'SETUSER', USER.username, 'on', `>${USER.password}`, ...rules)
}

const confirmRestrictions: ClientWork = async (redis, milvus) => {
  await assert.rejects(redis.get('other'), /NOPERM/)
  await denied(milvus.dropCollection(SEARCH))
}

function searchLoad(milvus: MilvusClient, pid: number): Load {
  const queries = Array.from({ length: 100 }, (_, at) => vectorOf(ROWS + at))
  return async () => {
    const [startMs, startUs] = [performance.now(), cpuMicroseconds([pid])]
    let requests = 0
    const client = async (): Promise<void> => {
      while (performance.now() < startMs + measureMs) {
        const data = queries[requests++ % queries.length] as number[]
        assert.equal((await succeeded(milvus.search({ ...SEARCH, data }))).results.length, SEARCH.limit)
      }
    }
    await Promise.all(Array.from({ length: SEARCH_CONCURRENCY }, client))
    return {
      requestsPerSecond: (requests / (performance.now() - startMs)) * 1_000,
      cpuUsPerRequest: (cpuMicroseconds([pid]) - startUs) / requests,
    }
  }
}

async function compare(name: string, asRoot: Load, asUser: Load): Promise<readonly Row[]> {
  console.error(`measuring ${name}`)
  const pairs: { readonly root: Figures; readonly user: Figures }[] = []
  for (let round = -WARM_UP_ROUNDS; round < rounds; round++) {
    const pair =
      round % 2 === 0
        ? { root: await asRoot(), user: await asUser() }
        : { user: await asUser(), root: await asRoot() }
    if (round >= 0) pairs.push(pair)
  }
  const show = (figure: keyof Figures, digits: number): string => {
    const medianOf = (side: 'root' | 'user'): string =>
      summarize(pairs.map((pair) => pair[side][figure])).median.toFixed(digits)
    const { median, min, max } = summarize(pairs.map(({ root, user }) => user[figure] / root[figure]))
    return `${median.toFixed(3)}× (${min.toFixed(2)}–${max.toFixed(2)}); user ${medianOf('user')}, root ${medianOf('root')}`
  }
  return [
    [`${name}: requests/s`, '≥ 0.97×', show('requestsPerSecond', 0)],
    [`${name}: server CPU µs per request`, '', show('cpuUsPerRequest', 2)],
  ]
}

const rows: Row[] = []
await withNode({ environment: { HOLDFAST_PASSWORD: ROOT.password } }, async (node) => {
  await withClients(node.directory, prepare, ROOT)
  await withClients(node.directory, confirmRestrictions, USER)
  await withLoad(async (client) => {
    await fill(client, node, KEYS, { password: ROOT.password })
    for (const pipeline of [1, 16]) {
      const task = {
        test: 'get',
        keys: KEYS,
        pipeline,
        extent: { warmUpMs: measureMs / 5, measureMs },
      } as const
      const getLoad =
        ({ username, password }: Login): Load =>
        () =>
          client.run(taskFor(node, { ...task, user: username, password }))
      rows.push(...(await compare(`GET, pipeline ${pipeline}`, getLoad(ROOT), getLoad(USER))))
    }
  })
  await withMilvus(node.directory, ROOT, (root) =>
    withMilvus(node.directory, USER, async (user) => {
      rows.push(...(await compare('search', searchLoad(root, node.pid), searchLoad(user, node.pid))))
    }),
  )
})
printRows(rows)
