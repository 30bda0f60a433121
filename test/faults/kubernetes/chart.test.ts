/** The rollouts and scaling of one Helm release, with peer TLS, client certificates and `restricted` Pod Security. See run.sh. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { connectRedis } from '../../../src/client/index.ts'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { PROJECT_ROOT } from '../../../tools/source-files.ts'
import { CA, certificatePath, pairOf } from '../../support/certificates/client-tls.ts'
import { counterSteps, type Load, startLoad } from '../failover/counting-load.ts'
import {
  type ApiObject,
  addRule,
  addressOf,
  create,
  DATA,
  data,
  dataContainers,
  exitCodeOf,
  holdfast,
  logOf,
  pods,
  request,
  run,
  runSteps,
  signalNode,
  statefulSet,
  until,
  untilServing,
} from './namespace.ts'

const NAMESPACE = 'chart'
const PASSWORD = 'a "secret": $1'
const GATEWAYS = ['holdfast-gateway-0', 'holdfast-gateway-1']
/** Nodes run but cannot resolve their peers. They wait out the drain timeout when they stop. */
const WRONG_DOMAIN = '--set=clusterDomain=wrong.invalid,drain.timeoutSeconds=1'
const BASE_VALUES = [
  'image.repository=localhost/holdfast,antiAffinity=preferred,drain.delaySeconds=0,config.groups=2',
  'data.resources.requests.cpu=100m,data.resources.requests.memory=1Gi,gateway.resources.requests.cpu=100m',
  'auth.existingSecret=auth,envFrom[0].secretRef.name=store',
  'peerTlsSecret=peers,clientTlsSecret=server,clientCaSecret=clients',
].join()
const SECRETS = {
  auth: { password: PASSWORD },
  store: {},
  clients: { 'ca.crt': CA },
  server: { 'tls.crt': pairOf('named').cert, 'tls.key': pairOf('named').key },
  peers: Object.fromEntries(
    ['ca.crt', 'tls.crt', 'tls.key'].map((file) => [
      file,
      readFileSync(certificatePath(`../node/${file}`), 'utf8'),
    ]),
  ),
}

await runSteps(NAMESPACE, 'restricted', {
  'an upgrade repairs a release in which no pod is ready': repairOutage,
  'adding gateways leaves no gap in the client Service': addGateways,
  'a rotated Secret starts a rollout, which waits for a failed host and causes no client error': rotateSecret,
  'scaling down is refused until the nodes are removed': scaleDown,
  'the printed commands expand the volumes without a restart': expandVolumes,
  'the Job replaces an unready pod despite the disruption budget, and exits after an uninstall': uninstall,
})

async function repairOutage(): Promise<void> {
  for (const [name, stringData] of Object.entries(SECRETS))
    await create('secrets', { metadata: { name }, stringData })
  await upgrade(WRONG_DOMAIN, '--no-hooks')
  await untilLiveButUnready(DATA)
  await Promise.all([
    upgrade('--wait'),
    untilRolloutLogs(/delete the outdated pods yourself[\s\S]*data-0: no pod is ready/),
  ])
  await untilServing(DATA)
  const { nodes } = JSON.parse(await holdfast(data(0), 'status', '--json')) as NodeStatus
  assert.deepEqual(
    nodes.map(({ id, zone }) => `${id} ${zone}`).toSorted(),
    DATA.map((name) => `${name} zone-a`),
  )
}

async function addGateways(t: TestContext): Promise<void> {
  assert.match(await upgrade('--set=gateway.replicas=2'), /repeat this upgrade/)
  await untilServing([...DATA, ...GATEWAYS])
  await until(async () => (await statefulSet('gateway')).status.readyReplicas === 2)
  assert.doesNotMatch(await upgrade('--set=gateway.replicas=2'), /repeat this upgrade/)
  await untilServing(GATEWAYS)

  // Kubernetes restarts any container that exits, so a removed node idles, also after a restart.
  const [first, second] = GATEWAYS as [string, string]
  await holdfast(data(0), 'cluster', 'remove-node', second, '--wait')
  await untilIdle(second)
  assert.equal(await replacePod(second), 78)
  await untilIdle(second)

  const load = await startClients(t)
  assert.equal(await replacePod(first), 0)
  await load.advance(5)
  await load.stop()
  await holdfast(data(0), 'cluster', 'remove-node', first, '--wait')
  await upgrade()
  await untilServing(DATA)
}

async function rotateSecret(t: TestContext): Promise<void> {
  const generation = async (): Promise<number> => (await statefulSet('data')).metadata.generation
  const rotated = { stringData: { rotated: crypto.randomUUID() } }
  const load = await startClients(t)
  const before = await generation()
  await request('PATCH', 'secrets/store', rotated)
  await upgrade('--no-hooks')
  assert.equal(await generation(), before + 1)

  // The host of data-0 fails, and Kubernetes has not noticed when the upgrade begins: data-1 answers its probes.
  const containers = await dataContainers()
  const exitCodes = Promise.all(DATA.map(exitCodeOf))
  const [failed, healthy] = await Promise.all(DATA.map(addressOf))
  const noticeFailure = await addRule(
    `OUTPUT --table nat --destination ${failed} --jump DNAT --to-destination ${healthy}`,
  )
  await signalNode(data(0), 'SIGSTOP')
  await request('PATCH', 'secrets/auth', rotated)
  const upgraded = upgrade()
  await untilRolloutLogs(/cannot be stopped now:[\s\S]*data-0 does not respond/)
  assert.equal(await generation(), before + 2)
  await load.advance(5)
  assert.deepEqual(await dataContainers(), containers)
  await noticeFailure()
  await untilRolloutLogs(/replacing holdfast-data-0.*replacing holdfast-data-2.*replacing holdfast-data-1/s)
  await upgraded
  assert.deepEqual(await exitCodes, [137, 0, 0])
  await load.advance(5)
  await load.stop()
}

async function scaleDown(): Promise<void> {
  const { version } = JSON.parse(await run('helm', 'status', 'holdfast', '--output=json'))
  const rollBack = (to: number = version): Promise<string> => run('helm', 'rollback', 'holdfast', String(to))
  const added = [3, 4].map(data)
  // The Job must also replace pods that never joined, for which can-stop has no verdict.
  await upgrade('--set=data.replicas=5', WRONG_DOMAIN, '--no-hooks')
  await untilLiveButUnready(added)
  await upgrade('--set=data.replicas=5')
  await untilServing([...DATA, ...added])

  await assert.rejects(upgrade(), /nothing was changed: holdfast-data-4 is still a member/)
  const restoreReadiness = await failReadiness(added)
  await untilServing(DATA)
  for (const change of [upgrade, rollBack])
    await assert.rejects(change(), /data-3 is still a member.*data-4 is still a member/s)
  assert.equal((await statefulSet('data')).spec.replicas, 5)
  // Helm leaves a refused rollback pending, and accepts no upgrade until another rollback succeeds.
  await restoreReadiness()
  await rollBack(version + 2)

  for (const name of added.toReversed()) {
    await holdfast(data(0), 'cluster', 'remove-node', name, '--wait')
    await untilIdle(name)
  }
  await untilServing(DATA)
  await upgrade()
  await until(async () => (await statefulSet('data')).status.replicas === 3)
}

async function expandVolumes(): Promise<void> {
  const containers = await dataContainers()
  const refusal = await upgrade('--set=data.storage=50Gi').catch(String)
  await run('sh', '-c', /repeat the upgrade: (.*)/.exec(refusal)?.[1] ?? assert.fail(refusal))
  await upgrade('--set=data.storage=50Gi')
  for (const { metadata, spec } of [
    ...(await request('GET', 'persistentvolumeclaims')).items,
    ...(await statefulSet('data')).spec.volumeClaimTemplates,
  ])
    assert.equal(spec.resources.requests.storage, metadata.name.includes('gateway') ? '1Gi' : '50Gi')
  await until(async () => (await statefulSet('data')).status.readyReplicas === 3)
  assert.deepEqual(await dataContainers(), containers)
}

async function uninstall(t: TestContext): Promise<void> {
  t.after(await failReadiness(DATA))
  const budget = `/apis/policy/v1/namespaces/${NAMESPACE}/poddisruptionbudgets/holdfast-data`
  await until(async () => (await request('GET', budget)).status.currentHealthy === 0)
  const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name: data(2) } }
  await assert.rejects(request('POST', `pods/${data(2)}/eviction`, eviction), /returned 429/)

  // The nodes have a quorum, so the Job replaces one pod and waits for it, which cannot be scheduled.
  // The Job must run can-stop on the old HTTP port.
  const change = '--set=ports.http=9191,data.resources.requests.cpu=10000'
  const failed = assert.rejects(upgrade('--reuse-values', change), /post-upgrade/)
  await untilRolloutLogs(/data-2: it is not ready\nwaiting for holdfast-data-2 to/)
  await run('helm', 'uninstall', 'holdfast')
  await untilRolloutLogs(/rollout aborted/)
  await failed
  await until(async () => (await pods()).every(({ status }) => status.phase === 'Failed'))
}

/** Installs or upgrades with the base values and these flags; resolves with Helm's output. */
function upgrade(...flags: string[]): Promise<string> {
  const chart = join(PROJECT_ROOT, 'deploy/helm/holdfast')
  return run('helm', 'upgrade', '--install', 'holdfast', chart, `--set=${BASE_VALUES}`, ...flags)
}

function untilRolloutLogs(pattern: RegExp): Promise<void> {
  return until(async () => {
    const [pod] = await pods('job-name=holdfast-rollout')
    return pod !== undefined && pattern.test(await logOf(pod.metadata.name))
  })
}

/** Rejects the kubelet's readiness probes of healthy nodes. */
async function failReadiness(names: readonly string[]): Promise<() => Promise<unknown>> {
  const addresses = await Promise.all(names.map(addressOf))
  return addRule(`OUTPUT --destination ${addresses.join()} --protocol tcp --dport 9091 --jump REJECT`)
}

/** Resolves with the exit code of the old pod. */
async function replacePod(name: string): Promise<number> {
  const [exitCode] = await Promise.all([exitCodeOf(name), run('kubectl', 'delete', 'pod', name)])
  return exitCode
}

/** Kubernetes neither restarts such a pod nor sends it clients. */
async function untilLiveButUnready(names: readonly string[]): Promise<void> {
  for (const name of names) {
    const container = async (): Promise<ApiObject> =>
      (await request('GET', `pods/${name}`))?.status.containerStatuses?.[0]
    await until(async () => (await container())?.started === true)
    const address = await addressOf(name)
    const passes = (path: string): Promise<boolean> =>
      fetch(`http://${address}:${path}`).then(
        ({ ok }) => ok,
        () => false,
      )
    await until(() => passes('9092/livez'))
    assert.equal(await passes('9091/readyz'), false)
    assert.equal((await container()).restartCount, 0)
  }
}

async function untilIdle(name: string): Promise<void> {
  await until(async () => (await logOf(name)).includes('idling until it is stopped'))
  await untilLiveButUnready([name])
}

async function startClients(t: TestContext): Promise<Load> {
  const client = await connectRedis({
    hosts: [`${(await request('GET', 'services/holdfast')).spec.clusterIP}:6379`],
    password: PASSWORD,
    tls: { ca: CA, ...pairOf('client'), serverName: 'db.example' },
    deadlineMs: 120_000,
  })
  t.after(() => client.disconnect())
  const load = startLoad(counterSteps(client, crypto.randomUUID()))
  await load.advance(5)
  return load
}
