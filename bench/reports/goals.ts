/** The goals for the saved comparisons, each with its measured value. */
import { ROW_CALLS, type RowCall, TENANT_LOADS } from '../application/workload.ts'
import { LOADS } from '../request/workload.ts'
import { HOLDFAST, POSTGRES } from '../runner/benchmark.ts'
import { type Figure, type Loads, medianOf, ratioByRound, type StoreRounds, valuesOf } from './rounds.ts'
import type { Bound, Target } from './targets.ts'

type Value = number | null

const goal = (what: string, bound: Bound, measured: Value): Target => ({ what, bound, measured })

function ratio(stores: StoreRounds | undefined, ours = '', theirs = '', figure: Figure = 'perSecond'): Value {
  return ratioByRound(valuesOf(stores?.[ours], figure), valuesOf(stores?.[theirs], figure))?.median ?? null
}

/** Ignores the values that were not measured. */
function extreme(pick: (...values: number[]) => number, values: readonly Value[]): Value {
  const measured = values.filter((value) => value !== null)
  return measured.length === 0 ? null : pick(...measured)
}

/** `loads` has the run of `open()`, and `remote` that of the other handles. */
export function requestGoals(loads: Loads, remote: Loads): Target[] {
  return [
    ...(['open()', 'shared', 'connect()'] as const).map((handle) =>
      goal(
        `Chat turns/s with 32 callers, \`${handle}\` ÷ PostgreSQL`,
        ['≥', handle === 'connect()' ? 1 : 1.5],
        ratio((handle === 'open()' ? loads : remote)[LOADS.turns.title], handle, POSTGRES),
      ),
    ),
    ...[LOADS.get, LOADS.gets, LOADS.recent, LOADS.recents, LOADS.search, LOADS.searches].map(({ title }) =>
      goal(
        `${title}: rate of \`open()\` without signals ÷ PostgreSQL`,
        ['≥', 2],
        ratio(loads[title], 'open(), no signals', POSTGRES),
      ),
    ),
    ...[LOADS.get, LOADS.commit].map(({ title }) =>
      goal(
        `${title}: latency of \`open()\` ÷ empty handoffs`,
        ['≤', 2],
        ratio(loads[title], 'Empty handoffs', 'open()'),
      ),
    ),
  ]
}

/** A store's name ends with the size of its data, and the sizes ascend. */
export function applicationGoals(rows: Loads, tenants: Loads): Target[] {
  const sizesOf = (stores: StoreRounds = {}): string[] =>
    Object.keys(stores).filter((name) => name.startsWith(HOLDFAST))
  const growth = (stores: StoreRounds | undefined): Value[] =>
    sizesOf(stores).map((name, at, names) => ratio(stores, name, names[at - 1], 'serverUs'))
  const againstPostgres = (call: RowCall): Value[] => {
    const stores = rows[ROW_CALLS[call].title]
    return sizesOf(stores).map((name) => ratio(stores, name, name.replace(HOLDFAST, POSTGRES), 'serverUs'))
  }
  const highest = (what: string, limit: number, values: readonly Value[]): Target =>
    goal(what, ['≤', limit], extreme(Math.max, values))
  const idle = tenants[TENANT_LOADS.idle]
  const span = (valueOf: (name: string) => number): number => {
    const values = sizesOf(idle).map(valueOf)
    return Number(values.at(-1)) - Number(values[0])
  }
  const kib =
    (1_024 * span((name) => Number(idle?.[name]?.[0]?.memoryMib))) /
    span((name) => Number(name.replaceAll(/\D/g, '')))
  const reads = ['byId', 'byDocument', 'bySource', 'newest', 'nextPage'] as const
  return [
    highest('CPU time per call with 10× the rows, highest ratio', 1.5, Object.values(rows).flatMap(growth)),
    highest(
      'CPU time per call with 10× the collections, highest ratio',
      1.5,
      [tenants[TENANT_LOADS.create], tenants[TENANT_LOADS.search]].flatMap(growth),
    ),
    highest(
      'CPU time of a search in a tenant ÷ PostgreSQL, highest',
      1,
      (['vectorSearch', 'textSearch'] as const).flatMap(againstPostgres),
    ),
    highest('CPU time of other row reads ÷ PostgreSQL, highest', 3, reads.flatMap(againstPostgres)),
    goal('KiB per loaded collection of ten rows', ['≤', 100], Number.isFinite(kib) ? kib : null),
  ]
}

export function queueGoals({ Jobs: jobs, Backlog: backlogs = {} }: Loads): Target[] {
  const against = (peer: string): Value => ratio(jobs, `${HOLDFAST}, at least once`, peer)
  const sizes = Object.keys(backlogs)
  const growth = (figure: Figure): Value => ratio(backlogs, sizes.at(-1), sizes[0], figure)
  const onPostgres = ['Graphile Worker', 'pg-boss, polling', 'pg-boss, NOTIFY']
  return [
    goal(
      'Exactly-once jobs/s ÷ BullMQ on Redis',
      ['≥', 1],
      ratio(jobs, `${HOLDFAST}, exactly once`, 'BullMQ on Redis'),
    ),
    goal('Jobs/s ÷ BullMQ on Redis', ['≥', 1], against('BullMQ on Redis')),
    goal('Jobs/s ÷ the best PostgreSQL queue', ['≥', 2], extreme(Math.min, onPostgres.map(against))),
    goal('Jobs/s ÷ BullMQ on Holdfast', ['≥', 5], against('BullMQ on Holdfast')),
    goal('CPU time per job, largest ÷ smallest backlog', ['≤', 2], growth('serverUs')),
    goal('RSS, largest ÷ smallest backlog', ['≤', 1], growth('memoryMib')),
  ]
}

export function keyGoals(loads: Loads): Target[] {
  const rates = (
    what: string,
    load: string,
    ours: string,
    theirs: string,
    single: number,
    pipelined: number,
  ): Target[] => [
    goal(what, ['≥', single], ratio(loads[load], ours, theirs)),
    goal(`${what}, pipeline 16`, ['≥', pipelined], ratio(loads[`${load}, pipeline 16`], ours, theirs)),
  ]
  const { SET: sets } = loads
  return [
    ...rates('SET/s ÷ Kvrocks', 'SET', 'holdfast-1', 'kvrocks', 2, 2),
    ...rates('GET/s ÷ Kvrocks', 'GET', 'holdfast-1', 'kvrocks', 1.2, 1.2),
    ...rates('SET/s ÷ Redis `always`', 'SET', 'holdfast-1', 'redis-always', 0.6, 0.6),
    ...rates('GET/s ÷ Redis in memory', 'GET', 'holdfast-1', 'redis-memory', 0.7, 0.5),
    ...rates('Three nodes: SET/s ÷ etcd', 'SET', 'holdfast-3', 'etcd-3', 2, 10),
    goal('Three nodes: SET/s ÷ Redis with `WAIT 1`', ['≥', 0.6], ratio(sets, 'holdfast-3', 'redis-wait-1')),
    goal('Three nodes: CPU time per SET ÷ etcd', ['≤', 0.7], ratio(sets, 'holdfast-3', 'etcd-3', 'serverUs')),
    goal('Three nodes: SET p99, ms', ['≤', 15], medianOf(valuesOf(sets?.['holdfast-3'], 'p99Ms'))),
  ]
}

export function typeGoals(loads: Loads): Target[] {
  const commands = Object.fromEntries(
    Object.entries(loads).map(([command, stores]) => [command, stores[HOLDFAST] ?? []]),
  )
  return [
    ...['SADD', 'ZADD', 'LPUSH', 'XADD'].map((command) =>
      goal(`CPU time per ${command} ÷ SET`, ['≤', 1.3], ratio(commands, command, 'SET', 'serverUs')),
    ),
    goal('BullMQ jobs/s ÷ Redis `always`', ['≥', 0.4], ratio(loads['BullMQ jobs'], HOLDFAST, 'Redis')),
  ]
}

export function connectGoals(loads: Loads): Target[] {
  return ['get', 'set'].map((call) => {
    const ratios = Object.entries(loads).map(([load, stores]) =>
      load.startsWith(call) ? ratio(stores, 'connect()', 'Other client') : null,
    )
    return goal(
      `\`${call}\` through \`connect()\` ÷ ioredis, lowest of the loads`,
      ['≥', 0.9],
      extreme(Math.min, ratios),
    )
  })
}

export function geoGoals(loads: Loads): Target[] {
  const ratios = Object.values(loads).map((stores) => ratio(stores, HOLDFAST, 'Kvrocks'))
  return [goal('Radius searches/s ÷ Kvrocks, lowest of the searches', ['≥', 1], extreme(Math.min, ratios))]
}
