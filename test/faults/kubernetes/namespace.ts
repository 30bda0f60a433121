/**
 * A test file's namespace on the cluster of cluster.sh: its API objects, commands and faults. The tests run on the
 * cluster's node, where they reach the addresses of pods and Services, and nothing outside.
 */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { copyFileSync, mkdirSync, readFileSync } from 'node:fs'
import { homedir, hostname } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { setDefaultCACertificates } from 'node:tls'
import { promisify } from 'node:util'

// oxlint-disable-next-line typescript/no-explicit-any -- the API server validates these objects
export type ApiObject = any
export type Steps = Record<string, (t: TestContext) => Promise<void>>

export const data = (ordinal: number): string => `holdfast-data-${ordinal}`
export const DATA = [0, 1, 2].map(data)

const SERVER = 'https://10.244.0.1:6443'
const HANG_MS = 300_000

assert.equal(hostname(), 'hf-k8s', 'start this test with run.sh')
setDefaultCACertificates([readFileSync(join(homedir(), 'tls.crt'), 'utf8')])
const [TOKEN] = readFileSync(join(homedir(), 'tokens.csv'), 'utf8').split(',')

let namespace = 'default'

/** Runs the steps whose names match the variable STEPS, in order. A step depends on earlier ones, so a failure ends the run. */
export async function runSteps(name: string, podSecurity: string, steps: Steps): Promise<void> {
  namespace = name
  // The working directory and the kubeconfig apply to every command of this process.
  const directory = join(homedir(), name)
  mkdirSync(directory, { recursive: true })
  process.chdir(directory)
  copyFileSync('../kubeconfig', 'kubeconfig')
  process.env['KUBECONFIG'] = join(directory, 'kubeconfig')
  await run('kubectl', 'config', 'set-context', '--current', `--namespace=${name}`)
  const labels = { 'pod-security.kubernetes.io/enforce': podSecurity }
  await create('/api/v1/namespaces', { metadata: { name, labels } })
  await until(async () => (await request('GET', 'serviceaccounts/default')) !== null)

  let skip: string | false = false
  for (const [title, step] of Object.entries(steps))
    if (new RegExp(process.env['STEPS'] ?? '').test(title))
      await test(title, { skip }, (t) =>
        step(t).catch(async (error: unknown) => {
          skip = 'an earlier step failed'
          t.diagnostic(`${String(error)}\n${await run('kubectl', 'get', 'pods')}`)
          for (const { metadata } of await pods())
            t.diagnostic(`${metadata.name}:\n${(await logOf(metadata.name)).slice(-800)}`)
          throw error
        }),
      )
}

/** Resolves with the standard output. The message of a failure includes both outputs. */
export async function run(program: string, ...words: string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(program, words, { timeout: 2 * HANG_MS }).catch(
    (error: Error & { stdout: string }) => assert.fail(error.message + error.stdout),
  )
  return stdout
}

export function holdfast(pod: string, ...words: string[]): Promise<string> {
  return run('kubectl', 'exec', pod, '--', 'holdfast', ...words)
}

function send(method: string, path: string, body?: object): Promise<Response> {
  return fetch(new URL(path, `${SERVER}/api/v1/namespaces/${namespace}/`), {
    method,
    headers: {
      authorization: `Bearer ${TOKEN}`,
      'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
    },
    ...(body !== undefined && { body: JSON.stringify(body) }),
  })
}

/** Calls the API as an administrator. A relative path names a core resource of the namespace. Null: not found. */
export async function request(method: string, path: string, body?: object): Promise<ApiObject> {
  const response = await send(method, path, body)
  const answer: ApiObject = await response.json()
  if (response.status === 404) return null
  assert(response.ok, `${method} ${path} returned ${response.status}: ${answer.message}`)
  return answer
}

/** Creates the object unless it exists. */
export async function create(path: string, object: ApiObject): Promise<void> {
  if ((await request('GET', `${path}/${object.metadata.name}`)) === null) await request('POST', path, object)
}

export async function pods(selector = ''): Promise<ApiObject[]> {
  return (await request('GET', `pods?labelSelector=${encodeURIComponent(selector)}`)).items
}

export async function addressOf(pod: string): Promise<string> {
  return (await request('GET', `pods/${pod}`))?.status.podIP ?? assert.fail(`${pod} has no address`)
}

/** The log, or the API server's reason that there is none. */
export async function logOf(pod: string, container = ''): Promise<string> {
  return (await send('GET', `pods/${pod}/log?container=${container}`)).text()
}

/** Changes whenever a data pod is replaced or its container restarts. */
export async function dataContainers(): Promise<string[]> {
  const found = await pods('app.kubernetes.io/component=data')
  return found.map(({ status }) => status.containerStatuses[0].containerID)
}

/** Resolves with the exit code of the pod's container when the pod has been deleted. */
export async function exitCodeOf(name: string): Promise<number> {
  const { resourceVersion } = (await request('GET', 'pods')).metadata
  const query = `watch=1&resourceVersion=${resourceVersion}&allowWatchBookmarks=1&fieldSelector=metadata.name=${name}`
  const { body } = await send('GET', `pods?${query}&timeoutSeconds=600`)
  let events = ''
  for await (const chunk of body ?? []) {
    events += Buffer.from(chunk).toString()
    const [deleted] = /^\{"type":"DELETED".*\n/m.exec(events) ?? []
    if (deleted) return JSON.parse(deleted).object.status.containerStatuses[0].state.terminated?.exitCode
  }
  return assert.fail(`${name} was not deleted: ${events.slice(-500)}`)
}

export function statefulSet(component: 'data' | 'gateway'): Promise<ApiObject> {
  return request('GET', `/apis/apps/v1/namespaces/${namespace}/statefulsets/holdfast-${component}`)
}

/** Waits until exactly these pods are the ready endpoints of the client Service. */
export function untilServing(names: readonly string[], service = 'holdfast'): Promise<void> {
  const path = `/apis/discovery.k8s.io/v1/namespaces/${namespace}/endpointslices`
  return until(async () => {
    const { items } = await request('GET', `${path}?labelSelector=kubernetes.io/service-name=${service}`)
    const endpoints: ApiObject[] = items.flatMap((slice: ApiObject) => slice.endpoints ?? [])
    const ready = endpoints.filter((one) => one.conditions.ready).map((one): string => one.targetRef.name)
    return ready.toSorted().join() === names.join()
  })
}

/** Signals the node from outside its container, where PID 1 is not protected from these signals. */
export async function signalNode(pod: string, signal: 'SIGSTOP' | 'SIGKILL'): Promise<void> {
  const [{ containerID }] = (await request('GET', `pods/${pod}`)).status.containerStatuses
  const runtime = ['--address=/run/containerd/containerd.sock', '--namespace=k8s.io']
  await run('ctr', ...runtime, 'tasks', 'kill', `--signal=${signal}`, containerID.split('//')[1])
}

/** Inserts an iptables rule on the cluster's node, and returns a function that deletes it. */
export async function addRule(rule: string): Promise<() => Promise<unknown>> {
  await run('iptables', '--wait', '--insert', ...rule.split(' '))
  return () => run('iptables', '--wait', '--delete', ...rule.split(' '))
}

export async function until(check: () => boolean | Promise<boolean>): Promise<void> {
  const endMs = performance.now() + HANG_MS
  while (!(await check())) {
    assert(performance.now() < endMs, `timed out: ${String(check)}`)
    await sleep(500)
  }
}
