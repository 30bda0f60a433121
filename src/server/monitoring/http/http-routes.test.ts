import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createMemoryAccess } from '../../../../sim/access/memory-access.ts'
import { GROUP, LOCAL, nodeWith, STATUS } from '../../../../test/support/node-status.ts'
import { utf8ToBytes } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import type { HttpRequest, HttpResponse } from '../../../env/http.ts'
import type { Measurements } from '../../common/measurements.ts'
import { renderMetrics } from '../../common/metrics-text.ts'
import type { StorageFault } from '../../upkeep/storage-status.ts'
import { HealthHistory, healthOf } from '../health.ts'
import type { LocalReplicaStatus, NodeStatus } from '../node-status.ts'
import { makeHttpRoutes } from './http-routes.ts'

type Asking = {
  readonly method?: string
  readonly query?: ReadonlyMap<string, string>
  readonly headers?: ReadonlyMap<string, string>
  readonly change?: (measurements: Measurements) => void
}

const PASSWORD = utf8ToBytes('pä:ss')
const DASHBOARD = {
  state: () => null,
  assets: async () => new Map([['index.html', { contentType: 'text/html', body: 'page' }]]),
}

function ask(path: string, status: NodeStatus | null, asking: Asking = {}): Promise<HttpResponse> {
  const { method = 'GET', query = new Map(), headers = new Map(), change } = asking
  const node = status === null ? null : nodeWith(status, change)
  const access = () => (status === null ? null : createMemoryAccess({ password: () => PASSWORD }))
  const login = { access, hasPassword: true }
  const data = { handler: () => null, hosts: [] }
  const routes = makeHttpRoutes({
    node: () => node,
    processMetrics: () => [],
    dashboard: DASHBOARD,
    data,
    login,
  })
  const request: HttpRequest = { method, path, query, headers, address: '127.0.0.1' }
  return routes(request)
}

function withLocal(change: Partial<LocalReplicaStatus>): NodeStatus {
  return { ...STATUS, groups: [{ ...GROUP, local: { ...LOCAL, ...change } }] }
}

function withUnready(isIncoming: boolean): NodeStatus {
  return { ...STATUS, unreadyReplicas: [{ gid: GROUP.gid, reason: 'no leader is known', isIncoming }] }
}

const DRAINING: NodeStatus = {
  ...STATUS,
  nodes: STATUS.nodes.map((node) => ({ ...node, state: 'draining' })),
}

test('a starting node is alive, but neither ready nor healthy', async () => {
  assert.equal((await ask('/livez', null)).status, 200)
  for (const path of ['/readyz', '/healthz', '/status'])
    assert.equal((await ask(path, null)).status, 503, path)
  assert.equal((await ask('/metrics', null)).status, 200)
})

test('a serving node is ready and healthy', async () => {
  for (const path of ['/livez', '/readyz', '/healthz']) {
    assert.deepEqual([path, (await ask(path, STATUS)).body], [path, 'ok\n'])
  }
})

test('readiness lists each unmet condition', async () => {
  const cases: readonly (readonly [NodeStatus, string])[] = [
    [withUnready(false), 'group 1: no leader is known\n'],
    [DRAINING, 'the node is draining\n'],
    [{ ...STATUS, nodes: [] }, 'the node has not loaded its identity yet\n'],
  ]
  for (const [status, body] of cases) {
    const answer = await ask('/readyz', status)
    assert.deepEqual([answer.status, answer.body], [503, body])
  }
})

test('an incoming replica does not make the node unready', async () => {
  assert.equal((await ask('/readyz', withUnready(true))).status, 200)
})

test('draining=404 changes the status code only for a draining node', async () => {
  const query = new Map([['draining', '404']])
  const answers = await Promise.all(
    [DRAINING, withUnready(false), null, STATUS].map((one) => ask('/readyz', one, { query })),
  )
  assert.deepEqual(
    answers.map(({ status }) => status),
    [404, 503, 503, 200],
  )
})

test('/healthz reports storage and replica faults, and does not require a leader', async () => {
  const storage = { ...STATUS.storage, state: 'degraded', reason: '2002 diskFull' } as const
  assert.equal((await ask('/healthz', { ...STATUS, storage })).body, 'storage is degraded: 2002 diskFull\n')
  const unhealthy = withLocal({ healthy: false, reason: '1005 logDamaged' })
  assert.equal((await ask('/healthz', unhealthy)).body, 'group 1 here: 1005 logDamaged\n')
  assert.equal((await ask('/healthz', { ...STATUS, groups: [{ ...GROUP, leader: null }] })).status, 200)
})

test('/status returns the node status as JSON', async () => {
  const { body, headers } = await ask('/status', STATUS)
  assert.equal(headers['content-type'], 'application/json')
  assert.deepEqual(JSON.parse(String(body)), STATUS)
})

const FULL_DISK: StorageFault = {
  part: 'log',
  code: 2002,
  name: 'diskFull',
  message: 'no room',
  hint: 'Make some.',
  healsByItself: true,
  attempts: 3,
}

function withFaults(...troubles: readonly StorageFault[]): NodeStatus {
  const state = troubles.length === 0 ? 'healthy' : 'degraded'
  return { ...STATUS, storage: { ...STATUS.storage, state, reason: troubles[0]?.message ?? null, troubles } }
}

test('health in JSON lists each part with its code, start time and remedy', async () => {
  const corrupt = {
    ...FULL_DISK,
    part: 'group 1',
    code: 1006,
    name: 'engineDamaged',
    healsByItself: false,
  } as const
  const headers = new Map([['accept', 'application/json']])
  const asked = await ask('/healthz', withFaults(FULL_DISK, corrupt), { headers })
  const { state, parts } = JSON.parse(String(asked.body))
  assert.deepEqual([asked.status, state], [503, 'unhealthy'])
  const since = '2026-01-01T00:00:00.000Z'
  const fine = { state: 'healthy', code: null, name: null, message: null, hint: null, since }
  const wrong = { message: 'no room', hint: 'Make some.', since }
  assert.deepEqual(parts, [
    { part: 'disk', ...fine },
    { part: 'memory', ...fine },
    { part: 'log', state: 'degraded', code: 2002, name: 'diskFull', ...wrong },
    { part: 'group 1', state: 'needs-operator', code: 1006, name: 'engineDamaged', ...wrong },
  ])
  const query = new Map([['format', 'json']])
  const healthy = await ask('/healthz', STATUS, { query })
  assert.deepEqual([healthy.status, JSON.parse(String(healthy.body)).state], [200, 'healthy'])
  assert.equal((await ask('/healthz', null, { query })).status, 503)
})

test('a part keeps its start time while its state is unchanged', () => {
  const time = { ms: 0 }
  const history = new HealthHistory({ wallMs: () => time.ms })
  const full = withFaults(FULL_DISK)
  const seen = [STATUS, STATUS, full, full, STATUS].map((status) => {
    time.ms += 1_000
    return history.date(healthOf(status)).map(({ since }) => since.slice(17, 19))
  })
  assert.deepEqual(seen, [
    ['01', '01', '01', '01'],
    ['01', '01', '01', '01'],
    ['01', '01', '03', '01'],
    ['01', '01', '03', '01'],
    ['01', '01', '05', '01'],
  ])
})

test('errors and latencies are scraped by type, code, operation and status', async () => {
  const change = ({ errors, latencies }: Measurements): void => {
    errors.answered(storageError('diskFull'))
    latencies.histogram('command-write', 'success').add(0.1)
    latencies.histogram('command-write', 'resourceExhausted').add(3)
  }
  const lines = String((await ask('/metrics', STATUS, { change })).body).split('\n')
  const labels = 'operation="command-write",status="success"'
  for (const line of [
    'holdfast_errors_total{type="resourceExhausted",code="2002",name="diskFull"} 1',
    'holdfast_errors_per_minute{type="resourceExhausted"} 1',
    'holdfast_errors_per_minute{type="corruption"} 0',
    `holdfast_operation_duration_seconds_bucket{${labels},le="0.000064"} 0`,
    `holdfast_operation_duration_seconds_bucket{${labels},le="0.000128"} 1`,
    `holdfast_operation_duration_seconds_bucket{${labels},le="+Inf"} 1`,
    `holdfast_operation_duration_seconds_count{${labels}} 1`,
    'holdfast_operation_duration_seconds_sum{operation="command-write",status="resourceExhausted"} 0.003',
  ]) {
    assert.ok(lines.includes(line), line)
  }
})

test('every dashboard path needs the password, and no other route does', async () => {
  const basic = (text: string): string => `Basic ${Buffer.from(text).toString('base64')}`
  const paths = ['/dashboard', '/dashboard/', '/dashboard/state', '/dashboard/../package.json']
  const statuses = (authorization: string, asked = paths): Promise<number[]> => {
    const headers = new Map([['authorization', authorization]])
    return Promise.all(asked.map(async (path) => (await ask(path, STATUS, { headers })).status))
  }
  for (const wrong of [
    '',
    'Basic',
    'Basic !',
    'Bearer pä:ss',
    basic('pä:ss'),
    basic('root:'),
    basic('root:pä:sss'),
  ])
    assert.deepEqual(await statuses(wrong), [401, 401, 401, 401], wrong)
  for (const user of ['', 'root', 'default'])
    assert.deepEqual(await statuses(basic(`${user}:pä:ss`)), [302, 200, 503, 404])
  const whileStarting = async (text: string): Promise<number> =>
    (await ask('/dashboard/', null, { headers: new Map([['authorization', basic(text)]]) })).status
  assert.deepEqual([await whileStarting(':pä:ss'), await whileStarting('root:wrong')], [503, 503])
  const open = ['/', '/livez', '/readyz', '/healthz', '/status', '/metrics']
  assert.deepEqual(await statuses('', open), [200, 200, 200, 200, 200, 200])
  assert.equal((await ask('/dashboard/state', STATUS, { method: 'POST' })).status, 405)
})

test('without a password, no route with data answers under a foreign host name or to another site', async () => {
  const routes = makeHttpRoutes({
    node: () => null,
    processMetrics: () => [],
    dashboard: DASHBOARD,
    data: { handler: () => null, hosts: ['db.internal'] },
    login: { access: () => createMemoryAccess({ password: () => '' }), hasPassword: false },
  })
  for (const path of ['/dashboard/state', '/data/api/tables']) {
    const isRefused = async (fields: Record<string, string>): Promise<boolean> => {
      const headers = new Map(Object.entries(fields))
      return (
        (await routes({ method: 'GET', path, query: new Map(), headers, address: '127.0.0.1' })).status ===
        403
      )
    }
    for (const host of ['localhost:9091', '127.0.0.1:9091', 'db.internal'])
      assert(!(await isRefused({ host })), host)
    assert(await isRefused({ host: 'rebound.example:9091' }), path)
    assert(await isRefused({ host: 'localhost', 'sec-fetch-site': 'cross-site' }), path)
  }
})

test('unknown paths and methods get problem responses', async () => {
  const missing = await ask('/nothing', STATUS)
  assert.equal(missing.status, 404)
  assert.match(String(missing.body), /\/nothing not found/)
  const posted = await ask('/status', STATUS, { method: 'POST' })
  assert.equal(posted.status, 405)
  assert.equal(posted.headers['allow'], 'GET, HEAD')
  assert.equal((await ask('/livez', STATUS, { method: 'HEAD' })).status, 200)
})

test('every metrics line is valid Prometheus text format', async () => {
  const text = String((await ask('/metrics', STATUS)).body)
  const lines = text.trimEnd().split('\n')
  const form =
    /^(# HELP [a-z_]+ .+|# TYPE [a-z_]+ (counter|gauge|histogram)|[a-z_]+(\{[a-z_]+="[^"]*"(,[a-z_]+="[^"]*")*\})? \S+)$/
  for (const line of lines) assert.match(line, form)
  assert.ok(text.endsWith('\n'))
  for (const line of [
    'holdfast_uptime_seconds 61',
    'holdfast_group_commit_index{group="1"} 42',
    'holdfast_group_applied_index{group="1"} 41',
    'holdfast_group_slots{group="1"} 11',
    'holdfast_group_is_leader{group="1"} 1',
    'holdfast_storage_state{state="degraded"} 0',
    'holdfast_client_commands_total 2',
  ]) {
    assert.ok(lines.includes(line), line)
  }
})

test('labels and help are escaped, and each metric appears once', () => {
  const metric = {
    name: 'a',
    kind: 'gauge',
    help: 'x\ny\\',
    samples: [{ labels: { l: '"\\\n' }, value: Number.POSITIVE_INFINITY }],
  } as const
  assert.equal(renderMetrics([metric]), '# HELP a x\\ny\\\\\n# TYPE a gauge\na{l="\\"\\\\\\n"} +Inf\n')
  assert.throws(() => renderMetrics([metric, metric]), /is defined twice/)
  assert.throws(() => renderMetrics([{ ...metric, kind: 'counter' }]), /disagree/)
})
