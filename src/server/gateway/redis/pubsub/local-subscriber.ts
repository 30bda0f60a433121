/** Subscribes a caller in the process, which has no connection. */
import type { ByteString } from '../../../../base/bytes.ts'
import type { CancelSignal } from '../../../../base/cancellation.ts'
import type { ServerFacts } from '../../../../redis/server-facts.ts'
import type { Subscriber, SubscriptionKind } from '../../../../redis/subscriptions.ts'

export type LocalSubscription = {
  readonly kind: SubscriptionKind
  readonly names: readonly ByteString[]
  /** Receives each message in RESP2. */
  readonly push: (bytes: ByteString) => void
  /** Ends the subscription. */
  readonly signal: CancelSignal
}

export async function subscribeLocally(
  server: ServerFacts,
  { kind, names, push, signal }: LocalSubscription,
): Promise<void> {
  const subscriber: Subscriber = { protocol: 2, subscribed: null, push }
  for (const name of names) server.subscriptions.add(subscriber, kind, name, server.wallMs())
  signal.addEventListener('abort', () => server.subscriptions.removeAll(subscriber))
  await server.pubsub.startListening()
}
