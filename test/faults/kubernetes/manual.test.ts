/** Runs the commands of docs/operations/kubernetes.md as printed, while an application in a pod writes. See run.sh. */
import assert from 'node:assert/strict'
import { chownSync, cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { TestContext } from 'node:test'
import { CLUSTER_VERSION_MAX } from '../../../src/base/format-versions.ts'
import { HOLDFAST_VERSION } from '../../../src/base/version.ts'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { checkoutOf, LATEST_RELEASE as PREVIOUS } from '../../../tools/previous-release.ts'
import { PROJECT_ROOT } from '../../../tools/source-files.ts'
import { createApplicationPod, IMAGE, underLoad, verifyWrites } from './application-pod.ts'
import {
  addressOf,
  create,
  DATA,
  data,
  dataContainers,
  holdfast,
  logOf,
  request,
  run,
  runSteps,
  signalNode,
  statefulSet,
  until,
  untilServing,
} from './namespace.ts'

const PAGE = readFileSync(join(PROJECT_ROOT, 'docs/operations/kubernetes.md'), 'utf8')
const CHART = ['deploy/helm/holdfast', '--values=values.yaml']
const ONE_SMALL_HOST =
  'antiAffinity: preferred\ndata: { resources: { requests: { cpu: 100m, memory: 1Gi } } }\n'

await runSteps('manual', 'privileged', {
  'the previous release is installed': install,
  'a held upgrade is rolled back without a client error': rollBack,
  'an upgrade raises the cluster version without a client error': upgrade,
  'a rollback is then refused before a pod is touched': refuseRollback,
  'clients leave a frozen pod, and the kubelet restarts it': freeze,
  'clients continue after all pods are deleted': deleteAllPods,
  'one lost volume is rebuilt without a client error': loseVolume,
  'two lost volumes are recovered in maintenance mode': loseQuorum,
  'a backup is restored into a new release, and only once': restore,
  'chownVolume repairs a volume that belongs to root': chownVolume,
})

async function install(): Promise<void> {
  await run(
    'git',
    '-C',
    PROJECT_ROOT,
    'archive',
    `--output=${resolve('chart.tar')}`,
    PREVIOUS.commit,
    'deploy/helm',
  )
  await run('tar', '-xf', 'chart.tar')
  writeFileSync(
    'values.yaml',
    block('existingSecret:').replace('registry.example', 'localhost') +
      block('extraVolumes:') +
      ONE_SMALL_HOST,
  )
  chownSync(await createHostPathClaim('backups'), 1000, 1000)
  await follow('helm install holdfast')
  await assertVersions(PREVIOUS.name, PREVIOUS.clusterVersion)
  assert.doesNotMatch(await doctor(data(0)), /CRITICAL/)
  // The pod mounts the checkout read-only, so it cannot install the previous library.
  checkoutOf(PREVIOUS.name)
  await createApplicationPod()
  cpSync(join(PROJECT_ROOT, 'deploy/helm'), 'deploy/helm', { recursive: true })
}

async function rollBack(t: TestContext): Promise<void> {
  const errors = await underLoad(
    t,
    async () => {
      assert.match(await follow('hold-cluster-version'), /has a hold/)
      await assertVersions(HOLDFAST_VERSION, PREVIOUS.clusterVersion)
      await follow('helm rollback')
      await assertVersions(PREVIOUS.name, PREVIOUS.clusterVersion)
    },
    { before: PREVIOUS.name, after: PREVIOUS.name },
  )
  assert.deepEqual(errors, [])
}

async function upgrade(t: TestContext): Promise<void> {
  const errors = await underLoad(
    t,
    async () => {
      assert.match(await follow('hold-cluster-version'), /has a hold/)
      await assertVersions(HOLDFAST_VERSION, PREVIOUS.clusterVersion)
      await follow('--history-max')
      for (const pod of DATA)
        await until(async () => (await statusOf(pod)).upgrade?.clusterVersion === CLUSTER_VERSION_MAX)
    },
    { before: PREVIOUS.name },
  )
  assert.deepEqual(errors, [])
}

async function refuseRollback(): Promise<void> {
  const state = async (): Promise<unknown> => [await dataContainers(), (await statefulSet('data')).spec]
  const before = await state()
  const { version } = JSON.parse(await run('helm', 'status', 'holdfast', '--output=json'))
  const rollBackTo = (revision: number): Promise<string> =>
    run('helm', 'rollback', 'holdfast', String(revision))
  assert(!(await run('helm', 'history', 'holdfast')).includes(`holdfast-${PREVIOUS.name}`))
  await assert.rejects(rollBackTo(1), /release has no 1 version/)

  // The refused upgrade leaves a revision of this chart with the previous image.
  const refusal = new RegExp(`this image supports at most ${PREVIOUS.clusterVersion}`)
  await assert.rejects(
    run('helm', 'upgrade', 'holdfast', ...CHART, `--set=image.tag=${PREVIOUS.name}`),
    refusal,
  )
  await assert.rejects(rollBackTo(version + 1), refusal)
  assert.deepEqual(await state(), before)
  await rollBackTo(version)
  assert.deepEqual(await state(), before)
}

async function freeze(t: TestContext): Promise<void> {
  const { groups } = await statusOf(data(0))
  const leader = groups.find(({ gid }) => gid === 1)?.leader ?? assert.fail('no leader')
  const restarts = async (): Promise<number> =>
    (await request('GET', `pods/${leader}`)).status.containerStatuses[0].restartCount
  const selectOnly = async (pod: string | null): Promise<void> => {
    await request('PATCH', 'services/holdfast', {
      spec: { selector: { 'statefulset.kubernetes.io/pod-name': pod } },
    })
    await untilServing(pod === null ? DATA : [pod])
  }
  // Every client of the Service connects to the pod that will freeze.
  await selectOnly(leader)
  const errors = await underLoad(t, async () => {
    await selectOnly(null)
    const before = await restarts()
    await signalNode(leader, 'SIGSTOP')
    await Promise.all([
      time(t, 'the pod left the Service', untilServing(DATA.filter((pod) => pod !== leader))),
      time(
        t,
        'the pod restarted',
        until(async () => (await restarts()) > before),
      ),
    ])
    await untilServing(DATA)
  })
  assert.deepEqual(errors, [])
}

async function deleteAllPods(t: TestContext): Promise<void> {
  await underLoad(t, async () => {
    await run('kubectl', 'delete', 'pods', ...DATA)
    await time(t, 'the new pods were ready', untilServing(DATA))
  })
}

async function loseVolume(t: TestContext): Promise<void> {
  const volume = async (): Promise<string> =>
    (await request('GET', `persistentvolumeclaims/data-${data(1)}`)).spec.volumeName
  const before = await volume()
  const errors = await underLoad(t, async () => {
    await signalNode(data(1), 'SIGKILL')
    await follow('delete pvc')
    await untilServing(DATA)
  })
  assert.deepEqual(errors, [])
  assert.notEqual(await volume(), before)
}

/** No client writes meanwhile, so the survivor has every acknowledged write and the recovery may lose none. */
async function loseQuorum(t: TestContext): Promise<void> {
  const { clusterId } = await statusOf(data(2))
  await Promise.all([0, 1].map((ordinal) => follow('delete pvc', data(1), data(ordinal))))
  await untilServing([])
  for (const ordinal of [0, 1]) await until(async () => (await logOf(data(ordinal))).includes('waiting for'))
  assert.match(await doctor(data(2)), /^CRITICAL {2}cluster: quorum lost.*\n.*cluster recover/)

  await follow('maintenance=true')
  await assert.rejects(follow('unsafe-recover\n'), new RegExp(`Nothing was changed.* --cluster ${clusterId}`))
  await follow('CLUSTER_ID', 'CLUSTER_ID', String(clusterId))
  await follow('maintenance=false')
  assert.notEqual(await untilOneCluster(DATA), clusterId)
  assert.deepEqual(await underLoad(t, () => untilServing(DATA)), [])
}

async function restore(t: TestContext): Promise<void> {
  const restored = DATA.map((pod) => `restored-${pod}`)
  const [first] = restored as [string]
  await follow('backup create')
  await run('helm', 'uninstall', 'holdfast')
  await follow('restore.from')
  const clusterId = await untilOneCluster(restored)
  await verifyWrites(t, 'restored-holdfast')

  await run('kubectl', 'delete', 'pod', first)
  await untilServing(restored, 'restored-holdfast')
  assert.match(await logOf(first, 'restore'), /skipped: the volume already belongs to a node/)
  await follow('delete pvc', data(1), first)
  await untilServing(restored, 'restored-holdfast')
  assert.match(await logOf(first, 'restore'), /skipped: .* is a member of a cluster/)
  assert.equal(await untilOneCluster(restored), clusterId)
  await run('helm', 'uninstall', 'restored')
}

async function chownVolume(): Promise<void> {
  const pod = `single-${data(0)}`
  const words = ['upgrade', '--install', 'single', ...CHART, '--set=bootstrapReplicas=1,data.replicas=1']
  await createHostPathClaim(`data-${pod}`)
  await run('helm', ...words, '--no-hooks')
  await until(async () => (await logOf(pod)).includes('9004'))
  const volumeMounts = [{ name: 'data', mountPath: '/volume' }]
  const owner = { name: 'owner', image: IMAGE, command: ['stat', '--format=%u', '/volume'], volumeMounts }
  await run(
    'helm',
    ...words,
    '--set=chownVolume=true',
    `--set-json=initContainers=${JSON.stringify([owner])}`,
  )
  await untilServing([pod], 'single-holdfast')
  assert.equal(await logOf(pod, 'owner'), '1000\n')
  await run('helm', 'uninstall', 'single')
}

/** Returns the page's only code block that contains `marker`. */
function block(marker: string): string {
  const blocks = [...PAGE.matchAll(/^ *```\w+\n(.*?)^ *```/gms)].map((match) => match[1] as string)
  const found = blocks.filter((text) => text.includes(marker))
  assert.equal(found.length, 1, `the number of code blocks with "${marker}"`)
  return found[0] as string
}

/** Runs a code block, with `value` in place of `placeholder`. */
function follow(marker: string, placeholder = '', value = ''): Promise<string> {
  return run('sh', '-ec', block(marker).replaceAll(placeholder, value))
}

/** The findings, whatever the exit code: a busy host causes warnings. */
function doctor(pod: string): Promise<string> {
  return run('sh', '-c', `${block('holdfast doctor').trim().replace(data(0), pod)} | grep .`)
}

async function statusOf(pod: string): Promise<NodeStatus> {
  return (await fetch(`http://${await addressOf(pod)}:9091/status`)).json() as Promise<NodeStatus>
}

async function assertVersions(release: string, clusterVersion: number): Promise<void> {
  for (const status of await Promise.all(DATA.map(statusOf)))
    assert.deepEqual([status.version, status.upgrade?.clusterVersion], [release, clusterVersion])
}

/** Waits until the pods tolerate a failure, and returns their common cluster ID. */
async function untilOneCluster(names: readonly string[]): Promise<unknown> {
  const [first] = names as [string]
  await holdfast(first, 'cluster', 'can-stop', first, '--wait')
  const ids = (await Promise.all(names.map(statusOf))).map(({ clusterId }) => clusterId)
  assert.equal(new Set(ids).size, 1)
  return ids[0]
}

/** Returns the volume's directory, which belongs to root. */
async function createHostPathClaim(name: string): Promise<string> {
  const [path, size] = [resolve(name), { storage: '20Gi' }]
  const common = { accessModes: ['ReadWriteMany'], storageClassName: '' }
  mkdirSync(path, { recursive: true })
  await create('/api/v1/persistentvolumes', {
    metadata: { name },
    spec: { ...common, capacity: size, hostPath: { path } },
  })
  await create('persistentvolumeclaims', {
    metadata: { name },
    spec: { ...common, volumeName: name, resources: { requests: size } },
  })
  return path
}

async function time(t: TestContext, event: string, happened: Promise<void>): Promise<void> {
  const startMs = performance.now()
  await happened
  t.diagnostic(`${event} after ${((performance.now() - startMs) / 1_000).toFixed(1)} s`)
}
