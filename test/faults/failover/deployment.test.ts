/** The Helm chart and the Compose file: rendered, then run as real processes (containers.ts). */
import assert from 'node:assert/strict'
import { execFile, execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { parse, parseAllDocuments } from 'yaml'
import { HOLDFAST_VERSION } from '../../../src/base/version.ts'
import { takeFreePorts } from '../../../src/cli/demo/free-ports.ts'
import { connectRedis } from '../../../src/client/index.ts'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { PROJECT_ROOT } from '../../../tools/source-files.ts'
import { temporaryDirectory } from '../../integration/holdfast-process.ts'
import { CA, CA_FILE, pairOf } from '../../support/certificates/client-tls.ts'
import { type Container, type ContainerSpec, createContainers, imageCommand } from './containers.ts'
import { counterSteps, startLoad } from './counting-load.ts'
import { API_TOKEN, serveKubernetesApi } from './kubernetes-api.ts'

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
}

const HELM = join(PROJECT_ROOT, '.programs/helm/bin/helm')
const CHART = join(PROJECT_ROOT, 'deploy/helm/holdfast')
const ZONE_FIELD = "metadata.labels['topology.kubernetes.io/zone']"

function helm(words: readonly string[], values: object): string {
  const all = [...words, CHART, '--namespace=prod', '--values=-']
  return execFileSync(HELM, all, {
    input: JSON.stringify(values),
    encoding: 'utf8',
    stdio: 'pipe',
  })
}

function render(values: object): Manifest[] {
  return parseAllDocuments(helm(['template', 'db'], values)).map((document): unknown => {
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

test('a rotated Secret changes the pod template at the next upgrade', async (t) => {
  const versions = new Map([
    ['auth', 1],
    ['store', 1],
  ])
  const port = await serveKubernetesApi(t, (_method, path) => {
    const version = versions.get(path.replace('/api/v1/namespaces/prod/secrets/', ''))
    if (version === undefined) return undefined
    return { apiVersion: 'v1', kind: 'Secret', metadata: { resourceVersion: String(version) } }
  })
  const env = { KUBECACHEDIR: await temporaryDirectory(t) }
  const annotations = async (): Promise<string> => {
    const { stdout } = await promisify(execFile)(
      HELM,
      [
        ...['template', 'db', CHART, '--namespace=prod', '--dry-run=server', '--kubeconfig=/dev/null'],
        ...[
          `--kube-apiserver=https://127.0.0.1:${port}`,
          `--kube-ca-file=${CA_FILE}`,
          `--kube-token=${API_TOKEN}`,
        ],
        '--disable-openapi-validation',
        '--set=image.repository=holdfast,auth.existingSecret=auth,envFrom[0].secretRef.name=store',
      ],
      { env },
    )
    return stdout.match(/checksum\/.*/g)?.join() ?? assert.fail(stdout)
  }
  let before = await annotations()
  assert.equal(await annotations(), before)
  for (const name of versions.keys()) {
    versions.set(name, 2)
    const after = await annotations()
    assert.notEqual(after, before, name)
    before = after
  }
})

test('the pods of the chart bootstrap, pass their probes and survive a rolling update', async (t) => {
  const { pods, job, probe, redisPort, rollout, restart } = await installChart(t)
  const [first, , , gateway] = pods as [Container, Container, Container, Container]

  // Without a quorum, a pod must be neither restarted nor sent clients.
  first.start()
  for (const kind of ['startup', 'liveness']) await first.until(() => probe(first, kind))
  assert.equal(await probe(first, 'readiness'), false)
  for (const pod of pods.slice(1)) pod.start()
  for (const pod of pods) await pod.until(() => probe(pod, 'readiness'))

  const tls = { ca: CA, ...pairOf('client'), serverName: 'db.example' }
  const client = await connectRedis({
    hosts: [`${gateway.address}:${redisPort}`],
    password,
    tls,
    deadlineMs: 120_000,
  })
  t.after(() => client.disconnect())
  const load = startLoad(counterSteps(client, 'helm'))
  await load.advance(5)

  // The host of data-0 fails, and Kubernetes has not noticed when the upgrade begins.
  await first.stop('SIGKILL')
  rollout.firstPod = 'silent'
  job.start()
  await job.until(async () =>
    /data-2 cannot be stopped now:[\s\S]*data-0 does not respond/.test(job.output()),
  )
  assert.deepEqual(rollout.replaced, [])
  await load.advance(5)
  rollout.firstPod = 'stopped'
  await job.until(async () => rollout.replaced.length === 3)
  assert.equal(await job.stop(0), 0, job.output())
  assert.deepEqual(rollout.replaced, [0, 2, 1])
  await restart(gateway)
  await gateway.until(() => probe(gateway, 'readiness'))
  await load.advance(5)
  await load.stop()
  const { nodes } = JSON.parse(await first.exec(['holdfast', 'status', '--json'])) as NodeStatus
  assert.deepEqual(
    nodes.map(({ id, zone }) => `${id} ${zone}`).toSorted(),
    ['data-0 zone-0', 'data-1 zone-1', 'data-2 zone-2', 'gateway-0 zone-0'].map(
      (end) => `db-holdfast-${end}`,
    ),
  )

  // Kubernetes restarts any container that exits, so a node removed from the cluster idles instead of exiting, even after a
  // restart.
  await first.exec(['holdfast', 'cluster', 'remove-node', 'db-holdfast-gateway-0', '--wait'])
  for (const count of [1, 2]) {
    await gateway.until(async () => gateway.output().split('idling until it is stopped').length > count)
    assert.deepEqual([await probe(gateway, 'liveness'), await probe(gateway, 'readiness')], [true, false])
    assert.equal(await gateway.stop('SIGTERM'), 78)
    if (count === 1) gateway.start()
  }
})

/** The chart's pods and rollout Job as containers, none of them started, and an API server on which all data pods are outdated. */
async function installChart(t: TestContext) {
  const [redis, milvus, http, livez, peer] = await takeFreePorts(5)
  const ports = { redis, milvus, http, livez, peer }
  const manifests = render({
    ...REQUIRED,
    ...OPTIONAL,
    ports,
    config: { groups: 2 },
    drain: { delaySeconds: 0 },
  })
  const sets = manifests.filter(({ kind }) => kind === 'StatefulSet')
  const container = sets[0].spec.template.spec.containers[0]
  const probe = (pod: Container, kind: string): Promise<boolean> => {
    const { httpGet, timeoutSeconds } = container[`${kind}Probe`]
    const { containerPort } = container.ports.find(({ name }: Manifest) => name === httpGet.port)
    const signal = AbortSignal.timeout(timeoutSeconds * 1_000)
    return fetch(`http://${pod.address}:${containerPort}${httpGet.path}`, { signal }).then(
      ({ ok }) => ok,
      () => false,
    )
  }
  const restart = async (pod: Container): Promise<void> => {
    await pod.exec(container.lifecycle.preStop.exec.command)
    assert.equal((await pod.stop('SIGTERM')) ?? 0, 0)
    pod.start()
  }
  const rollout = { replaced: [] as number[], firstPod: 'running' as 'running' | 'silent' | 'stopped' }
  const apiPort = await serveKubernetesApi(t, async (method, path) => {
    if (path === '/apis/apps/v1/namespaces/prod/statefulsets/db-holdfast-data')
      return { ...sets[0], status: { updateRevision: 'new' } }
    const ordinal = Number(/^\/api\/v1\/namespaces\/prod\/pods\/db-holdfast-data-(\d)/.exec(path)?.[1])
    const pod = pods[ordinal] ?? assert.fail(path)
    if (method !== 'GET') {
      rollout.replaced.push(ordinal)
      await restart(pod)
      return {}
    }
    const isNew = rollout.replaced.includes(ordinal)
    const known = ordinal === 0 && !isNew ? rollout.firstPod : 'running'
    const isReady = known === 'silent' || (await probe(pod, 'readiness'))
    return {
      metadata: {
        name: `db-holdfast-data-${ordinal}`,
        labels: { 'controller-revision-hash': isNew ? 'new' : 'old' },
      },
      spec: sets[0].spec.template.spec,
      status: {
        conditions: [{ type: 'Ready', status: isReady ? 'True' : 'False' }],
        containerStatuses: [
          { name: 'holdfast', state: known === 'stopped' ? { waiting: {} } : { running: {} } },
        ],
      },
    }
  })
  const specs = [...sets.flatMap((set) => podsOf(set, manifests)), jobOf(manifests, apiPort)]
  const containers = await createContainers(t, specs)
  const pods: readonly Container[] = containers.slice(0, -1)
  return { pods, job: containers.at(-1) as Container, probe, redisPort: redis, rollout, restart }
}

test('the services of the Compose file form a cluster and pass the health check of the image', async (t) => {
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
    volumes: Object.fromEntries(volumes.map((volume: string) => [volume.split(':')[1], {}])),
  }))
  const services = await createContainers(t, specs)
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
})

async function increment(t: TestContext, host: string): Promise<number> {
  const client = await connectRedis({ hosts: [host], password })
  t.after(() => client.disconnect())
  return client.incr('shared')
}

function find(manifests: readonly Manifest[], kind: string, name: string): Manifest {
  return manifests.find((one) => one.kind === kind && one.metadata.name === name)
}

/** The pod names and DNS names that Kubernetes derives from a StatefulSet. */
function podsOf({ metadata, spec }: Manifest, manifests: readonly Manifest[]): ContainerSpec[] {
  const service = find(manifests, 'Service', spec.serviceName).spec
  assert.deepEqual(
    [service.clusterIP, service.publishNotReadyAddresses, spec.podManagementPolicy],
    ['None', true, 'Parallel'],
  )
  return Array.from({ length: spec.replicas }, (_, ordinal) => {
    const name = `${metadata.name}-${ordinal}`
    const fields = { 'metadata.name': name, [ZONE_FIELD]: `zone-${ordinal}` }
    return {
      hostName: `${name}.${spec.serviceName}.prod.svc.cluster.local`,
      ...containerOf(spec, fields, manifests),
    }
  })
}

function jobOf(manifests: readonly Manifest[], apiPort: number): ContainerSpec {
  const container = containerOf(find(manifests, 'Job', 'db-holdfast-rollout').spec, {}, manifests)
  return {
    ...container,
    hostName: 'rollout',
    environment: {
      ...container.environment,
      KUBERNETES_SERVICE_HOST: '127.0.0.1',
      KUBERNETES_SERVICE_PORT: String(apiPort),
    },
    volumes: {
      ...container.volumes,
      '/var/lib/holdfast': {},
      '/var/run/secrets/kubernetes.io/serviceaccount': { token: API_TOKEN, 'ca.crt': CA },
    },
  }
}

/** The command, variables and volume contents of a pod template. `fields`: the values of the downward API. */
function containerOf(
  { template, volumeClaimTemplates = [] }: Manifest,
  fields: Readonly<Record<string, string>>,
  manifests: readonly Manifest[],
): Omit<ContainerSpec, 'hostName'> {
  const [{ command, args, env, volumeMounts }] = template.spec.containers
  const volumes = [...template.spec.volumes, ...volumeClaimTemplates.map((claim: Manifest) => claim.metadata)]
  const filesOf = (name: string): Record<string, string> => {
    const { configMap, secret } = volumes.find((one) => one.name === name)
    if (secret === undefined)
      return configMap === undefined ? {} : find(manifests, 'ConfigMap', configMap.name).data
    if (secret.secretName === OPTIONAL.clientCaSecret) return { 'ca.crt': CA }
    if (secret.secretName === OPTIONAL.clientTlsSecret)
      return { 'tls.crt': pairOf('named').cert, 'tls.key': pairOf('named').key }
    if (secret.secretName === OPTIONAL.peerTlsSecret)
      return Object.fromEntries(
        ['ca.crt', 'tls.crt', 'tls.key'].map((file) => [
          file,
          readFileSync(join(PROJECT_ROOT, 'test/support/certificates/node', file), 'utf8'),
        ]),
      )
    return Object.fromEntries(
      Object.entries<string>(find(manifests, 'Secret', secret.secretName).data).map(([file, text]) => [
        file,
        atob(text),
      ]),
    )
  }
  const environment: Record<string, string> = {}
  for (const { name, value, valueFrom } of env)
    environment[name] =
      valueFrom === undefined
        ? value.replaceAll(/\$\((\w+)\)/g, (_text: string, other: string) => environment[other])
        : (fields[valueFrom.fieldRef.fieldPath] ?? assert.fail(name))
  const mounts = volumeMounts.map((mount: Manifest) => [mount.mountPath, filesOf(mount.name)])
  return { command, args, environment, volumes: Object.fromEntries(mounts) }
}
