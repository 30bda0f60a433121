/** SUBSCRIBE, PSUBSCRIBE, SSUBSCRIBE and their UNSUBSCRIBE commands. Each name gets its own confirmation. */
import type { ByteString } from '../../base/bytes.ts'
import type { CommandInfo } from '../../state/keys/command-info.ts'
import type { Reply } from '../../state/keys/reply.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'
import type { Subscriber, SubscriptionKind } from '../subscriptions.ts'

function describe(name: string, arity: number, kind: SubscriptionKind, summary: string): CommandInfo {
  return describeCommand({
    name,
    arity,
    flags: ['pubsub', 'noscript', 'loading', 'stale', 'no_multi'],
    categories: [],
    since: kind === 'shard' ? '7.0.0' : '2.0.0',
    summary,
    group: 'pubsub',
    complexity: 'O(N) where N is the number of names',
  })
}

/**
 * Builds a confirmation with the subscription count. As in Redis, channels and patterns are counted together, and shard
 * channels separately.
 */
function confirmation(
  command: string,
  name: ByteString | null,
  { subscribed }: Subscriber,
  kind: SubscriptionKind,
): readonly Reply[] {
  if (subscribed === null) return [command, name, 0]
  return [
    command,
    name,
    kind === 'shard' ? subscribed.shard.size : subscribed.channel.size + subscribed.pattern.size,
  ]
}

function commandsOf(prefix: string, kind: SubscriptionKind, what: string): readonly RedisCommandSpec[] {
  const [subscribe, unsubscribe] = [`${prefix}subscribe`, `${prefix}unsubscribe`]
  return [
    {
      info: describe(subscribe, -2, kind, `Subscribes to ${what}.`),
      run: (session, args, server) => {
        const messages = args.slice(1).map((name) => {
          server.subscriptions.add(session, kind, name, server.wallMs())
          return confirmation(subscribe, name, session, kind)
        })
        return { kind: 'pushes', messages, ready: server.pubsub.startListening() }
      },
    },
    {
      info: describe(unsubscribe, -1, kind, `Unsubscribes from the given ${what}, or from all.`),
      run: (session, args, server) => {
        const names = args.length > 1 ? args.slice(1) : [...(session.subscribed?.[kind] ?? [])]
        const messages = (names.length === 0 ? [null] : names).map((name) => {
          if (name !== null) server.subscriptions.remove(session, kind, name)
          return confirmation(unsubscribe, name, session, kind)
        })
        return { kind: 'pushes', messages, ready: null }
      },
    },
  ]
}

export const SUBSCRIPTION_COMMANDS: readonly RedisCommandSpec[] = [
  ...commandsOf('', 'channel', 'channels'),
  ...commandsOf('p', 'pattern', 'channel patterns'),
  ...commandsOf('s', 'shard', 'shard channels'),
]

function infoOf(name: string): CommandInfo {
  return (SUBSCRIPTION_COMMANDS.find(({ info }) => info.name === name) as RedisCommandSpec).info
}

/** The command that creates each kind of subscription. */
export const SUBSCRIBE_COMMANDS: Readonly<Record<SubscriptionKind, CommandInfo>> = {
  channel: infoOf('subscribe'),
  pattern: infoOf('psubscribe'),
  shard: infoOf('ssubscribe'),
}

const ALLOWED_WHILE_SUBSCRIBED: ReadonlySet<string> = new Set([
  ...SUBSCRIPTION_COMMANDS.map(({ info }) => info.name),
  'ping',
  'quit',
  'reset',
])

/** RESP2 cannot tell replies from messages, so a subscribed connection accepts few commands. */
export function isRefusedWhileSubscribed({ subscribed, protocol }: Subscriber, name: string): boolean {
  return subscribed !== null && protocol === 2 && !ALLOWED_WHILE_SUBSCRIBED.has(name)
}
