/** Redis clients for scenario tests. They take a command line and return plain values. */
import type { ClientReply, RedisClient } from './redis-client.ts'
import type { Scenario } from './scenario.ts'
import type { SimNode } from './sim-node.ts'

export type PlainReply = string | number | null | readonly PlainReply[]

export type ScenarioClient = {
  readonly redis: RedisClient
  /** Pub/sub messages so far. */
  readonly messages: PlainReply[]
  /** Sends without letting time pass. */
  readonly send: (line: string) => Promise<PlainReply>
  /** Pipelines the lines and returns the last reply. */
  readonly call: (...lines: readonly string[]) => Promise<PlainReply>
}

export async function connectScenarioClient(scenario: Scenario, node: SimNode): Promise<ScenarioClient> {
  const redis = await scenario.client(node)
  const messages: PlainReply[] = []
  redis.onMessage = (message) => messages.push(plain(message))
  const send = (line: string): Promise<PlainReply> => redis.call(...line.split(' ')).then(plain)
  const call = async (...lines: readonly string[]): Promise<PlainReply> =>
    (await scenario.settle(lines.join('; ').slice(0, 80), Promise.all(lines.map(send)))).at(-1) ?? null
  return { redis, messages, send, call }
}

/** The node that leads the data group. */
export function leaderOf({ cluster }: Scenario, group = 1): SimNode {
  const leader = cluster.nodes.find(
    (node) => node.isUp && node.replicas.some((one) => one.group === group && one.raft.role === 'leader'),
  )
  if (leader === undefined) throw new Error(`group ${group} has no leader`)
  return leader
}

function plain(reply: ClientReply): PlainReply {
  if (reply.kind === 'array') return reply.items.map(plain)
  if (reply.kind === 'integer') return reply.value
  if (reply.kind === 'lost') return '(connection lost)'
  return reply.kind === 'nil' ? null : reply.text
}
