/** The Helm chart as rendered, and the Docker files as plain processes. test/faults/kubernetes installs the chart. */
import assert from 'node:assert/strict'
import { execFile, execFileSync } from 'node:child_process'
import { cpSync, globSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { Redis } from 'ioredis'
import { parse, parseAllDocuments } from 'yaml'
import { HOLDFAST_VERSION } from '../../../src/base/version.ts'
import { connectRedis } from '../../../src/client/index.ts'
import { takeFreePorts } from '../../../src/drills/demo/free-ports.ts'
import { open } from '../../../src/index.ts'
import { PROJECT_ROOT } from '../../../tools/source-files.ts'
import { runHoldfast, temporaryDirectory } from '../../integration/holdfast-process.ts'
import { type Container, createContainerEngine, DOCKERFILE, imageCommand } from './containers.ts'

// oxlint-disable-next-line typescript/no-explicit-any -- rendered manifests, checked by the assertions below
type Manifest = any

const password = 'a "secret": $1'
const REQUIRED = { image: { repository: 'holdfast' }, auth: { password } }
const OPTIONAL = {
  gateway: { replicas: 1 },
  peerTlsSecret: 'peers',
  clientTlsSecret: 'server',
  clientCaSecret: 'clients',
  serviceMonitor: { enabled: true },
  istio: { enabled: true },
  restore: { from: 's3://backups', at: '2026-12-17T03:00:00Z' },
  chownVolume: true,
  restoreDrill: { schedule: '0 4 * * *', from: 's3://backups' },
}

const HELM = join(PROJECT_ROOT, '.programs/helm/bin/helm')
const CHART = join(PROJECT_ROOT, 'deploy/helm/holdfast')

function helm(words: readonly string[], values: object, chart = CHART): string {
  const all = [...words, chart, '--namespace=prod', '--values=-', '--kubeconfig=/dev/null']
  return execFileSync(HELM, all, {
    input: JSON.stringify(values),
    encoding: 'utf8',
    stdio: 'pipe',
  })
}

function render(values: object, chart = CHART): Manifest[] {
  return parseAllDocuments(helm(['template', 'db'], values, chart)).map((document): unknown => {
    assert.deepEqual(document.errors, [])
    return document.toJS()
  })
}

test('the chart passes helm lint, its selectors match its pods, and bad values are refused', () => {
  for (const values of [REQUIRED, { ...REQUIRED, ...OPTIONAL }])
    assert.match(helm(['lint', '--strict'], values), /0 chart\(s\) failed/)
  const manifests = render({ ...REQUIRED, ...OPTIONAL })
  const ofKind = (kind: string): Manifest[] => manifests.filter((manifest) => manifest.kind === kind)
  const selected = (selector: object, kind: string): string[] =>
    ofKind(kind)
      .filter(({ metadata, spec }) =>
        Object.entries(selector).every(
          ([name, value]) => (spec.template?.metadata ?? metadata).labels[name] === value,
        ),
      )
      .map(({ metadata }) => metadata.name)
  const [data, gateway] = ['db-holdfast-data', 'db-holdfast-gateway']
  assert.deepEqual(
    ofKind('Service').map(({ spec }) => selected(spec.selector, 'StatefulSet')),
    [[data, gateway], [gateway]],
  )
  for (const kind of ['PodDisruptionBudget', 'StatefulSet'])
    assert.deepEqual(
      ofKind(kind).map(({ spec }) => selected(spec.selector.matchLabels, 'StatefulSet')),
      [[data], [gateway]],
    )
  assert.deepEqual(selected(ofKind('ServiceMonitor')[0].spec.selector.matchLabels, 'Service'), [
    'db-holdfast-peers',
  ])
  for (const { spec } of [...ofKind('Service'), ...ofKind('PodDisruptionBudget')])
    assert.deepEqual(selected(spec.selector.matchLabels ?? spec.selector, 'Job'), [])
  assert.equal(ofKind('DestinationRule')[0].spec.host, 'db-holdfast.prod.svc.cluster.local')
  assert.equal(
    ofKind('StatefulSet')[0].spec.template.spec.containers[0].image,
    `holdfast:${HOLDFAST_VERSION}`,
  )
  assert.throws(() => render({ image: REQUIRED.image }), /auth.existingSecret/)
  assert.throws(() => render({ auth: REQUIRED.auth }), /image.repository/)
  assert.throws(() => render({ ...REQUIRED, data: { replicas: 2 } }), /bootstrapReplicas/)
  assert.throws(() => render({ ...REQUIRED, restore: { at: '2026-12-17' } }), /requires restore.from/)
  assert.throws(() => render({ ...REQUIRED, restore: { from: '/a', time: 'b' } }), /restore.time is unknown/)
  assert.throws(() => render({ ...REQUIRED, maintenance: 'false' }), /true or false/)
})

test('the memory limit defaults to the memory request, and only the rollout Job replaces data pods', () => {
  const specOf = (values: object): Manifest =>
    render({ ...REQUIRED, ...values }).find(({ kind }) => kind === 'StatefulSet').spec
  const limitOf = (values: object): unknown =>
    specOf(values).template.spec.containers[0].resources.limits?.memory
  assert.equal(limitOf({}), '2Gi')
  assert.equal(limitOf({ data: { resources: { requests: { memory: '8Gi' } } } }), '8Gi')
  assert.equal(limitOf({ data: { resources: { limits: { memory: '3Gi' } } } }), '3Gi')
  assert.equal(limitOf({ config: { 'max-memory': '4GiB' } }), undefined)
  assert.equal(limitOf({ limitMemory: false }), undefined)
  for (const values of [{}, { rollout: null }]) assert.equal(specOf(values).updateStrategy.type, 'OnDelete')
  assert.equal(specOf({ rollout: { enabled: false } }).updateStrategy, undefined)
})

test('the command of the restore drill passes on the files and variables of its pod', async (t) => {
  const root = await temporaryDirectory(t)
  const [store, key] = [join(root, 'backups'), 'ab'.repeat(32)]
  const db = await open({ dataDir: join(root, 'data'), settings: { 'backup-key': key } })
  await db.backup({ to: store })
  await db.close()
  const values = {
    ...REQUIRED,
    config: { 'backup-to': store, 'archive-interval': '5s', groups: 2 },
    env: [{ name: 'HOLDFAST_BACKUP_KEY', value: key }],
    extraVolumes: [{ name: 'backups', persistentVolumeClaim: { claimName: 'backups' } }],
    extraVolumeMounts: [{ name: 'backups', mountPath: store }],
  }
  const find = (kind: string, restoreDrill: object | null): Manifest =>
    render({ ...values, restoreDrill }).find((one) => one.kind === kind)
  for (const absent of [{}, null]) assert.equal(find('CronJob', absent), undefined)
  assert.throws(
    () => render({ ...REQUIRED, restoreDrill: { schedule: '@daily' } }),
    /requires restoreDrill.from/,
  )
  const cronJob = find('CronJob', { schedule: '@daily' })
  assert.equal(cronJob.spec.jobTemplate.spec.activeDeadlineSeconds, 12 * 3_600)
  assert.equal(cronJob.metadata.annotations['argocd.argoproj.io/ignore-healthcheck'], 'true')
  const podOf = (more: object): Manifest =>
    find('CronJob', { schedule: '@daily', ...more }).spec.jobTemplate.spec.template
  const { metadata, spec } = podOf({})
  const [{ args, env, volumeMounts, resources }] = spec.containers
  assert.notEqual(metadata.labels['app.kubernetes.io/name'], 'holdfast')
  assert.equal(resources.limits.memory, '2Gi')
  assert.deepEqual(
    volumeMounts.map(({ name, readOnly = false }: Manifest) => [name, readOnly]),
    spec.volumes.map(({ name }: Manifest) => [name, name !== 'tmp']),
  )
  const custom = podOf({
    scratch: { ephemeral: { volumeClaimTemplate: {} } },
    env: [{ name: 'A', value: 'b' }],
  }).spec
  assert.deepEqual(custom.volumes[0], { name: 'tmp', ephemeral: { volumeClaimTemplate: {} } })
  assert.deepEqual(custom.containers[0].env, [{ name: 'A', value: 'b' }])

  writeFileSync(join(root, 'holdfast.yaml'), find('ConfigMap', {}).data['holdfast.yaml'])
  const words = args.map((word: string) => word.replace('/etc/holdfast/config', root))
  const environment = Object.fromEntries(env.map(({ name, value }: Manifest) => [name, value]))
  const { code, out, err } = await runHoldfast(t, words, { environment })
  assert.equal(code, 0, out + err)
})

test('without access to the cluster, as in Argo CD, the rollout is a Sync hook and the Service can keep the data pods', () => {
  const manifests = render({ ...REQUIRED, ...OPTIONAL, service: { includeDataPods: true } })
  const find = (kind: string, name: string): Manifest =>
    manifests.find((one) => one.kind === kind && one.metadata.name === name)
  assert.equal(find('Job', 'db-holdfast-rollout').metadata.annotations['argocd.argoproj.io/hook'], 'Sync')
  assert.equal(find('Job', 'db-holdfast-scale-check').metadata.annotations['argocd.argoproj.io/hook'], 'Skip')
  assert.deepEqual(
    find('Service', 'db-holdfast').spec.selector,
    find('Service', 'db-holdfast-peers').spec.selector,
  )
})

test('the services of the Compose file form a cluster, pass the health check and announce their published ports', async (t) => {
  const compose: Manifest = parse(readFileSync(join(PROJECT_ROOT, 'deploy/docker/compose.yaml'), 'utf8'), {
    merge: true,
  })
  const [redis, milvus, http, peer] = (await takeFreePorts(4)).map(String) as [string, string, string, string]
  const specs = Object.entries<Manifest>(compose.services).map(([hostName, { environment, volumes }]) => ({
    hostName,
    environment: {
      ...environment,
      HOLDFAST_PASSWORD: environment.HOLDFAST_PASSWORD.replace(/\$\{HOLDFAST_PASSWORD:.*\}/, () => password),
      // Free ports, because the processes share this host's network.
      HOLDFAST_MEMBERS: environment.HOLDFAST_MEMBERS.replaceAll(':7400', `:${peer}`),
      ...{
        HOLDFAST_REDIS_PORT: redis,
        HOLDFAST_MILVUS_PORT: milvus,
        HOLDFAST_HTTP_PORT: http,
        HOLDFAST_PEER_PORT: peer,
      },
    },
    mountPaths: volumes.map((volume: string) => volume.split(':')[1]),
  }))
  const services = specs.map(await createContainerEngine(t, Object.keys(compose.services)))
  const isHealthy = (service: Container): Promise<boolean> =>
    service.exec(imageCommand('HEALTHCHECK')).then(
      () => true,
      () => false,
    )
  assert.equal(await isHealthy(services[0] as Container), false)
  for (const service of services) service.start()
  for (const service of services) await service.until(() => isHealthy(service))
  for (const [index, { address }] of services.entries())
    assert.equal(await increment(t, `${address}:${redis}`), index + 1)

  const published = Object.values<Manifest>(compose.services).map(({ ports }) =>
    ports[0].replace(/:6379$/, ''),
  )
  for (const { address } of services) {
    const sentinel = new Redis({ host: address, port: Number(redis), password, retryStrategy: () => null })
    t.after(() => sentinel.disconnect())
    const master = (await sentinel.call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')) as string[]
    assert(published.includes(master.join(':')), master.join(':'))
    const nodes = (await sentinel.call('CLUSTER', 'NODES')) as string
    assert.deepEqual(nodes.match(/\S+(?=@)/g)?.toSorted(), published)
  }
})

test('the build context and the image have the directories of the package that a node loads', () => {
  const read = (path: string): string => readFileSync(join(PROJECT_ROOT, path), 'utf8')
  const context = read('deploy/docker/Dockerfile.dockerignore').split('\n')
  const { files } = JSON.parse(read('package.json')) as { files: string[] }
  for (const name of files.filter((one) => /^[a-z]+$/.test(one) && !['deploy', 'docs'].includes(one))) {
    assert(
      DOCKERFILE.includes(`COPY --from=build /opt/holdfast/${name} ${name}\n`),
      `the image lacks ${name}`,
    )
    assert(name === 'dist' || context.includes(`!${name}`), `the build context lacks ${name}`)
  }
})

test('the last stage of the Dockerfile fills the compile cache from the files that it copies', async (t) => {
  const image = await temporaryDirectory(t)
  for (const [, line = ''] of DOCKERFILE.matchAll(/^COPY --from=build (.*)$/gm)) {
    const sources = line.replaceAll('/opt/holdfast/', '').split(' ')
    const target = sources.pop() as string
    for (const source of sources.filter((name) => name !== 'node_modules')) {
      const name = target.endsWith('/') ? basename(source) : ''
      cpSync(join(PROJECT_ROOT, source), join(image, target, name), { recursive: true })
    }
  }
  mkdirSync(join(image, 'node_modules'))
  // The build stage removes the cache and the Milvus SDK.
  for (const name of readdirSync(join(PROJECT_ROOT, 'node_modules')))
    if (!['.cache', '@zilliz'].includes(name))
      symlinkSync(join(PROJECT_ROOT, 'node_modules', name), join(image, 'node_modules', name))
  const { stderr } = await promisify(execFile)(process.execPath, imageCommand('RUN').slice(1), {
    cwd: image,
    env: {},
  })
  assert.equal(stderr, '')
  assert(globSync('node_modules/.cache/holdfast/*/*', { cwd: image }).length > 100)
})

async function increment(t: TestContext, host: string): Promise<number> {
  const client = await connectRedis({ hosts: [host], password })
  t.after(() => client.disconnect())
  return client.incr('shared')
}

test('the alert fires when the last successful restore drill, or a CronJob without one, is too old', async (t) => {
  const root = await temporaryDirectory(t)
  const { spec } = render({ ...REQUIRED, ...OPTIONAL }).find(({ kind }) => kind === 'PrometheusRule')
  writeFileSync(join(root, 'rules.json'), JSON.stringify(spec))
  const labels = { namespace: 'prod', cronjob: 'db-holdfast-drill' }
  const seriesOf = (name: string, hour: number) => ({
    series: `${name}{namespace="prod", cronjob="db-holdfast-drill"}`,
    values: `${hour * 3_600}x100`,
  })
  const [{ alert, annotations }] = spec.groups[0].rules
  const firing = [{ exp_labels: { ...labels, severity: 'warning' }, exp_annotations: annotations }]
  const tests = [null, 20].map((successHour) => ({
    interval: '1h',
    input_series: [
      seriesOf('kube_cronjob_created', 0),
      ...(successHour === null ? [] : [seriesOf('kube_cronjob_status_last_successful_time', successHour)]),
    ],
    alert_rule_test: [49, 51].map((ageHours) => ({
      eval_time: `${(successHour ?? 0) + ageHours}h`,
      alertname: alert,
      exp_alerts: ageHours > 50 ? firing : [],
    })),
  }))
  writeFileSync(
    join(root, 'tests.json'),
    JSON.stringify({ rule_files: ['rules.json'], evaluation_interval: '1h', tests }),
  )
  assert.match(
    execFileSync('promtool', ['test', 'rules', 'tests.json'], { cwd: root, encoding: 'utf8' }),
    /SUCCESS/,
  )
})
