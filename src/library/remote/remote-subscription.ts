/**
 * One subscription of a remote database, on a connection of its own. When that connection fails, it subscribes again
 * through any node, for as long as it takes. Messages that are published in between are lost.
 *
 * A node that is cut off from its peers answers pings, but misses their messages, so the subscription also leaves an
 * unhealthy node. It stays if no node is healthier, because delivery itself needs no quorum.
 *
 * A node that has only paused delivers its messages afterwards, so the subscription leaves only after `graceMs`. It cannot
 * listen on two nodes meanwhile, because messages have no IDs by which it could drop duplicates.
 */

import { once } from 'node:events'
import { delay } from '../../client/client-env.ts'
import { graceMs } from '../../client/policy.ts'
import { messageOf, type SubscriptionRequest } from '../transport.ts'
import { toHoldfastError } from './call-frames.ts'
import type { RemoteSettings } from './connect-options.ts'
import { classifyError, type Link, type RemoteNodes } from './remote-nodes.ts'

export async function subscribeRemotely(
  request: SubscriptionRequest,
  signal: AbortSignal,
  nodes: RemoteNodes,
  { policy, env }: RemoteSettings,
): Promise<void> {
  /** Retries until a node confirms, a node refuses, or `mayRetry` returns false. */
  const subscribe = async (mayRetry: () => boolean): Promise<Subscribed> => {
    for (let pauseMs = policy.backoffMs; ; pauseMs = policy.backoffMaxMs) {
      try {
        return await subscribeOn(await nodes.connect('subscribe'), request, nodes, graceMs(policy))
      } catch (error) {
        if (classifyError(error) === 'rejected' || signal.aborted || !mayRetry()) throw error
      }
      await delay(env, env.random() * pauseMs, signal)
    }
  }
  const keepSubscribed = async (first: Subscribed): Promise<void> => {
    for (let current = first; ;) {
      const ended = AbortSignal.any([signal, current.closed])
      if (!ended.aborted) await once(ended, 'abort')
      current.connection.close()
      await delay(env, env.random() * policy.backoffMs, signal)
      if (signal.aborted) return
      current = await subscribe(() => true)
      if (!signal.aborted) request.onResubscribe()
    }
  }
  // Start no retry near the deadline, because it would have a whole deadline of its own.
  const retryUntilMs = env.clock.monotonicMs() + policy.deadlineMs / 2
  keepSubscribed(await subscribe(() => env.clock.monotonicMs() < retryUntilMs)).catch((error: unknown) => {
    if (!signal.aborted) request.onError(toHoldfastError(error))
  })
}

type Subscribed = Pick<Link, 'connection'> & { readonly closed: AbortSignal }

async function subscribeOn(
  { host, connection }: Link,
  { isPattern, names, onMessage }: SubscriptionRequest,
  nodes: RemoteNodes,
  stayMs: number,
): Promise<Subscribed> {
  if (connection.failure !== null) throw connection.failure
  const closed = new AbortController()
  const health = nodes.whenUnhealthy(host, null, () => connection.close(), stayMs)
  host.watch(connection, {
    expects: () => 'message',
    needsGrace: () => true,
    ping: () => connection.send(['ping']),
  })
  connection.onClose = () => {
    health.cancel()
    closed.abort()
  }
  connection.onReply = (reply) => {
    const message = messageOf(reply)
    if (message !== null) onMessage(...message)
  }
  try {
    // The first confirmation is the reply. The node has subscribed to every name by then.
    await connection.call([isPattern ? 'psubscribe' : 'subscribe', ...names])
    return { connection, closed: closed.signal }
  } catch (error) {
    connection.close()
    throw error
  }
}
