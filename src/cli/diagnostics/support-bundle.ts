/**
 * Collects a support bundle: one JSON file that an operator can read before sharing it.
 *
 * Failure model: a bundle is needed most when nodes are failing, so a part that cannot be fetched is recorded as missing and
 * reported, and the rest is still written.
 */

import { redactText } from '../../base/display/redaction.ts'
import { toStorageError } from '../../base/errors/errors.ts'
import { HOLDFAST_VERSION } from '../../base/version.ts'
import { askNode, type Login } from '../../cli-support/ask-node.ts'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { findStatus } from '../../cli-support/find-node.ts'
import { httpGet } from '../../cli-support/http-get.ts'
import type { NodeFlags } from '../../cli-support/node-flags.ts'
import { findLogin } from '../../cli-support/target/settings.ts'
import type { TlsSettings } from '../../client/tls-socket.ts'
import { type Examined, examine } from '../../server/monitoring/diagnosis/examine.ts'
import { askAllNodes } from '../doctor/ask-all-nodes.ts'
import { datedName, writeOutput } from './output-file.ts'

const TIMEOUT_MS = 5_000

type Cluster = {
  readonly clusterId: string | null
  readonly login: Login
  readonly tls: TlsSettings | undefined
}
type NodeParts = {
  readonly id: string
  readonly missing: readonly string[]
  readonly [part: string]: unknown
}

export async function saveSupportBundle(
  flags: NodeFlags & { readonly output?: string },
  context: CommandContext,
): Promise<void> {
  const path = flags.output ?? datedName('support', 'json')
  await writeOutput(path, async () => {
    const { status, tls } = await findStatus(flags, context)
    const { clusterId, nodes: members } = status
    const cluster = { clusterId, tls, login: await findLogin(flags, context) }
    const examined = await askAllNodes(members, tls)
    const nodes = await Promise.all(examined.map((node) => collectNode(node, cluster)))
    for (const { id, missing } of nodes)
      for (const part of missing) context.writeError(`missing from node ${id}: ${part}\n`)
    const bundle = {
      createdAt: new Date().toISOString(),
      createdBy: HOLDFAST_VERSION,
      clusterId,
      findings: examine(examined),
      nodes,
    }
    return `${JSON.stringify(bundle, (_key, value: unknown) => (typeof value === 'string' ? redactText(value) : value), 2)}\n`
  })
  context.write(`wrote ${path}; it has no secrets or stored data, but names hosts, paths and tables\n`)
}

async function collectNode(
  { node, answer, silence }: Examined,
  { clusterId, login, tls }: Cluster,
): Promise<NodeParts> {
  const { id, http, redis } = node
  if (answer === null || http === null) return { id, missing: [`everything: ${silence}`] }
  // The password must not be sent to a server of another cluster.
  if (answer.status.clusterId !== clusterId)
    return { id, missing: ['everything: its address belongs to another cluster'] }
  const missing: string[] = []
  const attempt = (part: string, fetched: Promise<unknown>): Promise<unknown> =>
    fetched.catch((error: unknown) => void missing.push(`${part}: ${toStorageError(error).message}`))
  const ask = async (...words: readonly string[]): Promise<unknown> =>
    redis === null ? null : JSON.parse(await askNode({ address: redis, ...login, tls }, words, TIMEOUT_MS))
  // `/healthz` has a body also when its status is 503.
  const get = async (path: string): Promise<string> =>
    (await httpGet({ address: http, tls }, path, TIMEOUT_MS)).body
  const [health, metrics, process] = await Promise.all([
    attempt('health', get('/healthz?format=json').then(JSON.parse)),
    attempt(
      'metrics',
      get('/metrics').then((text) => text.split('\n').filter((line) => /^[a-z]/.test(line))),
    ),
    attempt('options and log', ask('HOLDFAST.DIAGNOSTICS', 'REPORT')),
  ])
  return { id, missing, status: answer.status, health, process, metrics }
}
