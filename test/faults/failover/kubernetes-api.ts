/** A stand-in for the Kubernetes API server on loopback, with the few routes that Helm's `lookup` and the rollout Job use. */
import { once } from 'node:events'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import type { TestContext } from 'node:test'
import { pairOf } from '../../support/certificates/client-tls.ts'

export const API_TOKEN = 'test-token'

/** Returns the object at the path, or undefined if there is none. */
export type ApiRoutes = (method: string, path: string) => object | undefined | Promise<object | undefined>

/** Helm resolves the kind of every object that the chart renders. */
const KINDS = {
  v1: ['ConfigMap', 'Secret', 'Service', 'ServiceAccount'],
  'apps/v1': ['StatefulSet'],
  'batch/v1': ['Job'],
  'policy/v1': ['PodDisruptionBudget'],
  'rbac.authorization.k8s.io/v1': ['Role', 'RoleBinding'],
}

const DISCOVERY: Readonly<Record<string, object>> = {
  '/version': { major: '1', minor: '35', gitVersion: 'v1.35.0' },
  '/api': { kind: 'APIVersions', versions: ['v1'] },
  '/apis': {
    kind: 'APIGroupList',
    groups: Object.keys(KINDS)
      .slice(1)
      .map((groupVersion) => ({
        name: groupVersion.split('/')[0],
        versions: [{ groupVersion, version: 'v1' }],
      })),
  },
  ...Object.fromEntries(
    Object.entries(KINDS).map(([groupVersion, kinds]) => {
      const resources = kinds.map((kind) => ({
        kind,
        name: `${kind.toLowerCase()}s`,
        namespaced: true,
        verbs: ['get'],
      }))
      const path = `/${groupVersion === 'v1' ? 'api' : 'apis'}/${groupVersion}`
      return [path, { kind: 'APIResourceList', groupVersion, resources }]
    }),
  ),
}

/** Resolves with the port. */
export async function serveKubernetesApi(t: TestContext, routes: ApiRoutes): Promise<number> {
  const server = createServer(pairOf('server'), ({ method = '', url = '', headers }, response) => {
    const [path = ''] = url.split('?')
    const reply = (code: number, body: object = { kind: 'Status', code }): void =>
      void response.writeHead(code, { 'content-type': 'application/json' }).end(JSON.stringify(body))
    if (headers.authorization !== `Bearer ${API_TOKEN}`) return reply(401)
    void Promise.resolve(DISCOVERY[path] ?? routes(method, path)).then((found) =>
      reply(found === undefined ? 404 : 200, found),
    )
  })
  t.after(() => server.close().closeAllConnections())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return (server.address() as AddressInfo).port
}
