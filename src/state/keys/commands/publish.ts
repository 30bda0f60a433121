/**
 * PUBLISH and SPUBLISH inside a transaction or script: every replica publishes the message when it applies the entry.
 * Subscribers are not replicated state, so the reply is 0; the gateway or the script's leader replaces it with the count.
 * Outside transactions and scripts, a gateway delivers messages without the WAL.
 */
import type { ByteString } from '../../../base/bytes.ts'
import type { KvCommandSpec } from '../command-spec.ts'

function publishSpec(name: string, since: string, summary: string): KvCommandSpec {
  return {
    info: {
      name,
      arity: 3,
      flags: ['pubsub', 'loading', 'stale', 'fast'],
      keys: null,
      categories: [],
      docs: {
        summary,
        since,
        group: 'pubsub',
        complexity: 'O(N+M) in the subscribers and the subscribed patterns',
      },
    },
    execute(transaction, args) {
      transaction.publish(args[1] as ByteString, args[2] as ByteString, name === 'spublish')
      return 0
    },
  }
}

export const publishCommand = publishSpec(
  'publish',
  '2.0.0',
  'Sends a message to the subscribers on all nodes.',
)
export const spublishCommand = publishSpec(
  'spublish',
  '7.0.0',
  'Sends a message to the subscribers of a shard channel on all nodes.',
)
