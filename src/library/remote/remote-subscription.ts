/**
 * One subscription of a remote database, on a connection of its own. When that connection fails, it subscribes again
 * through any node, for as long as it takes. Messages that are published in between are lost.
 */

import { once } from 'node:events'
import { delay } from '../../client/client-env.ts'
import type { FailoverPolicy } from '../../client/policy.ts'
import { ReplyError, type RespConnection } from '../../client/resp-connection.ts'
import { startPeriodicTask } from '../../env/periodic-task.ts'
import { messageOf, type SubscriptionRequest } from '../transport.ts'
import { toHoldfastError } from './call-frames.ts'
import type { RemoteSettings } from './connect-options.ts'
import { type RemoteHost, SILENT_ATTEMPTS_MAX } from './remote-host.ts'

/** Runs `send` on one node after another until it succeeds, is refused or exceeds the deadline. */
type OnAnyHost = (send: (host: RemoteHost) => Promise<RespConnection>) => Promise<RespConnection>

export async function subscribeRemotely(
  request: SubscriptionRequest,
  signal: AbortSignal,
  onAnyHost: OnAnyHost,
  settings: RemoteSettings,
): Promise<void> {
  const { policy, env } = settings
  const subscribe = (): Promise<RespConnection> => onAnyHost((host) => subscribeOn(host, request, policy))
  const keepSubscribed = async (first: RespConnection): Promise<void> => {
    let connection: RespConnection | null = first
    while (true) {
      if (connection !== null) await untilClosed(connection, signal, settings)
      if (signal.aborted) return
      await delay(env, env.random() * policy.backoffMs)
      connection = await subscribe().catch((error: unknown) => {
        if (error instanceof ReplyError) throw error
        return null
      })
      if (connection !== null && !signal.aborted) request.onResubscribe()
    }
  }
  keepSubscribed(await subscribe()).catch((error: unknown) => request.onError(toHoldfastError(error)))
}

async function subscribeOn(
  host: RemoteHost,
  { isPattern, names, onMessage }: SubscriptionRequest,
  { attemptTimeoutMs }: FailoverPolicy,
): Promise<RespConnection> {
  // Probe the node first: a partitioned node accepts a subscription, but would not receive messages from the other nodes.
  await host.probe()
  const connection = await host.open()
  connection.onReply = (reply) => {
    const message = messageOf(reply)
    if (message !== null) onMessage(...message)
  }
  try {
    // The first confirmation is the reply. The node has subscribed to every name by then.
    await connection
      .setTimeout(attemptTimeoutMs * SILENT_ATTEMPTS_MAX)
      .call([isPattern ? 'psubscribe' : 'subscribe', ...names])
    return connection.setTimeout(0)
  } catch (error) {
    connection.close()
    throw error
  }
}

async function untilClosed(
  connection: RespConnection,
  signal: AbortSignal,
  { policy, env }: RemoteSettings,
): Promise<void> {
  const closed = new AbortController()
  connection.onClose = () => closed.abort()
  let [seen, silentIntervals] = [0, 0]
  const watchdog = startPeriodicTask(env.clock, policy.attemptTimeoutMs, () => {
    silentIntervals = connection.chunksReceived === seen ? silentIntervals + 1 : 0
    seen = connection.chunksReceived
    if (silentIntervals === 1) connection.send(['ping'])
    else if (silentIntervals >= SILENT_ATTEMPTS_MAX) connection.close()
  })
  const ended = AbortSignal.any([signal, closed.signal])
  if (!ended.aborted && connection.failure === null) await once(ended, 'abort')
  watchdog.cancel()
  connection.close()
}
