/** The chart's rollout Job against stand-ins for the API server and for `holdfast`. deployment.test.ts runs it on real nodes. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { PROJECT_ROOT } from '../../../tools/source-files.ts'
import { temporaryDirectory } from '../../integration/holdfast-process.ts'
import { CA_FILE } from '../../support/certificates/client-tls.ts'
import { API_TOKEN, serveKubernetesApi } from './kubernetes-api.ts'

const PODS = 3

test("the Job runs can-stop on an outdated pod's own port, and prints the remedy if the command fails", async (t) => {
  const directory = await temporaryDirectory(t)
  writeFileSync(join(directory, 'token'), API_TOKEN)
  writeFileSync(join(directory, 'holdfast'), '#!/bin/sh\necho "failed: $*" >&2\nexit 1\n', { mode: 0o755 })
  let reads = 0
  const apiPort = await serveKubernetesApi(t, (method, path) => {
    assert.equal(method, 'GET')
    const name = path.split('/').at(-1)
    if (name === 'data')
      return { metadata: { name }, spec: { replicas: PODS }, status: { updateRevision: 'new' } }
    // The operator replaces the pods after the Job's first step.
    const revision = ++reads > PODS ? 'new' : 'old'
    return {
      metadata: { name, labels: { 'controller-revision-hash': revision } },
      spec: { containers: [{ name: 'holdfast', ports: [{ name: 'http', containerPort: 1234 }] }] },
      status: {
        conditions: [{ type: 'Ready', status: 'True' }],
        containerStatuses: [{ name: 'holdfast', state: { running: {} } }],
      },
    }
  })
  const env = {
    PATH: directory,
    NODE_EXTRA_CA_CERTS: CA_FILE,
    KUBERNETES_SERVICE_HOST: '127.0.0.1',
    KUBERNETES_SERVICE_PORT: String(apiPort),
    ROLLOUT_NAMESPACE: 'prod',
    ROLLOUT_STATEFUL_SET: 'data',
    ROLLOUT_PEER_DOMAIN: 'peers',
    ROLLOUT_TOKEN_FILE: join(directory, 'token'),
  }
  const script = join(PROJECT_ROOT, 'deploy/helm/holdfast/files/rollout.mjs')
  const { stdout } = await promisify(execFile)(process.execPath, [script], { env, signal: t.signal })
  assert.match(
    stdout,
    /failed: cluster can-stop data-2 --http data-2\.peers:1234\n.*delete the outdated pods/,
  )
  assert.match(stdout, /every pod is up to date and ready\n$/)
})
