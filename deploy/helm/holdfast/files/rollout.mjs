/**
 * Replaces the outdated pods of the data StatefulSet, one at a time, each when `holdfast cluster can-stop` allows it.
 * Runs in the chart's rollout Job, and exits when every pod is up to date and ready.
 *
 * Kubernetes' own rolling update cannot do this: with Parallel pod management it restarts the highest pod even while a
 * lower one is down. Every step starts from the current state, so the Job can be interrupted and repeated.
 */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { isIPv6 } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'

const POLL_MS = 1_000
const REQUEST_TIMEOUT_MS = 10_000
/** With fewer data nodes, no restart keeps a quorum, so waiting for one would never end. */
const FAULT_TOLERANT_PODS = 3
const NO_VERDICT_HINT =
  'If this upgrade turns client TLS on or off, or its image predates 0.4, the check cannot succeed: ' +
  'delete the outdated pods yourself, one at a time, each when all pods are ready.'

const { env } = process
const host = isIPv6(env.KUBERNETES_SERVICE_HOST) ? `[${env.KUBERNETES_SERVICE_HOST}]` : env.KUBERNETES_SERVICE_HOST
const SET_PATH = `/apis/apps/v1/namespaces/${env.ROLLOUT_NAMESPACE}/statefulsets/${env.ROLLOUT_STATEFUL_SET}`
const PODS_PATH = `/api/v1/namespaces/${env.ROLLOUT_NAMESPACE}/pods`

/** Null if the object does not exist. */
async function request(method, path, body) {
  const response = await fetch(`https://${host}:${env.KUBERNETES_SERVICE_PORT}${path}`, {
    method,
    // The kubelet rotates the token.
    headers: {
      authorization: `Bearer ${readFileSync(env.ROLLOUT_TOKEN_FILE).toString()}`,
      'content-type': 'application/json',
    },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
  })
  const answer = await response.json()
  if (response.status === 404) return null
  if (!response.ok) throw new Error(`${method} ${path} returned ${response.status}: ${answer.message}`)
  return answer
}

const isReady = ({ status }) => status.conditions?.some((one) => one.type === 'Ready' && one.status === 'True')
const isRunning = ({ status }) => status.containerStatuses?.some((one) => one.name === 'holdfast' && one.state.running)

/** Takes at most one pod down. Returns what it did or waits for, or null when the rollout is complete. */
async function step() {
  const set = await request('GET', SET_PATH)
  if (set?.status.observedGeneration !== set?.metadata.generation || set === null)
    return 'waiting for the StatefulSet controller'
  const names = Array.from({ length: set.spec.replicas }, (_, ordinal) => `${set.metadata.name}-${ordinal}`)
  const found = await Promise.all(names.toReversed().map((name) => request('GET', `${PODS_PATH}/${name}`)))
  const pods = found.filter((pod) => pod !== null && pod.metadata.deletionTimestamp === undefined)
  const outdated = pods.filter(({ metadata }) => metadata.labels['controller-revision-hash'] !== set.status.updateRevision)

  // Replacing a pod that does not run costs no vote, and lets a new release repair a broken one.
  const stopped = outdated.find((pod) => !isRunning(pod))
  if (stopped !== undefined) {
    const { name, uid, resourceVersion } = stopped.metadata
    await request('DELETE', `${PODS_PATH}/${name}`, { preconditions: { uid, resourceVersion } })
    return `replacing ${name}, which is not running`
  }
  const next = outdated.find((pod) => !isReady(pod)) ?? outdated[0]
  const settled = pods.filter((pod) => isReady(pod) || outdated.includes(pod))
  const awaited = names.filter((name) => !settled.some(({ metadata }) => metadata.name === name))
  if (awaited.length > 0) return `waiting for ${awaited.join(', ')} to be ready`
  if (next === undefined) return null
  const refusal = names.length < FAULT_TOLERANT_PODS ? null : findRefusal(next, pods.find(isReady) ?? next)
  return refusal ?? evict(next)
}

function findRefusal(pod, asked) {
  // An outdated pod may listen on another port than the chart now sets.
  const { ports } = asked.spec.containers.find(({ name }) => name === 'holdfast')
  const { containerPort } = ports.find(({ name }) => name === 'http')
  const address = `${asked.metadata.name}.${env.ROLLOUT_PEER_DOMAIN}:${containerPort}`
  const words = ['cluster', 'can-stop', pod.metadata.name, '--http', address]
  const { status, stdout, stderr, error } = spawnSync('holdfast', words, { encoding: 'utf8' })
  if (error !== undefined) throw error
  if (status === 0) return null
  // Only a verdict goes to standard output.
  return stdout === '' ? `waiting: ${stderr}${NO_VERDICT_HINT}` : `waiting: ${stdout}${stderr}`.trim()
}

/** An eviction respects the disruption budget, so it cannot overlap with a node drain. */
async function evict({ metadata: { name, uid } }) {
  const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name } }
  await request('POST', `${PODS_PATH}/${name}/eviction`, { ...eviction, deleteOptions: { preconditions: { uid } } })
  return `replacing ${name}`
}

for (let reported = ''; ; await sleep(POLL_MS)) {
  const state = await step().catch((error) => `retrying: ${error.message} ${error.cause?.message ?? ''}`)
  if (state === null) break
  if (state !== reported) process.stdout.write(`${state}\n`)
  reported = state
}
process.stdout.write('every pod is up to date and ready\n')
