/**
 * Chooses the node for the long-lived work of a handle: its key pipeline, subscriptions and blocking commands. They follow
 * the same health as single calls (client/host-health.ts).
 */
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { Verdict } from '../../client/call.ts'
import type { Failover } from '../../client/failover.ts'
import type { NeededGroup } from '../../client/host-health.ts'
import type { Route } from '../../client/host-pool.ts'
import { classifyErrorReply, NotSentError } from '../../client/redis-errors.ts'
import { ReplyError, type RespConnection } from '../../client/resp-connection.ts'
import type { Timer } from '../../env/clock.ts'
import type { RemoteHost } from './remote-host.ts'

export type Link = { readonly host: RemoteHost; readonly connection: RespConnection }

export class RemoteNodes {
  readonly #failover: Failover<RemoteHost>

  constructor(failover: Failover<RemoteHost>) {
    this.#failover = failover
  }

  /**
   * Opens a connection to the best node that reaches a quorum. The first attempt on `avoided` fails, so that another node
   * gets its turn. Rejects at the deadline, or if the login is refused.
   */
  async connect(operation: string, route?: Route, avoided: RemoteHost | null = null): Promise<Link> {
    let isDone = false
    let skipped = avoided
    const send = async (host: RemoteHost): Promise<Link> => {
      if (host === skipped) {
        skipped = null
        throw new NotSentError(`the last connection to ${host.name} was broken`)
      }
      await host.reachQuorum()
      const connection = isDone ? null : await host.open()
      // Several attempts may run at once, and only the first to finish keeps its connection.
      if (isDone) connection?.close()
      if (connection?.failure !== null) throw new NotSentError(`the connection to ${host.name} is closed`)
      isDone = true
      return { host, connection }
    }
    const classify = (result: PromiseSettledResult<Link>): Verdict =>
      result.status === 'fulfilled' ? 'answered' : classifyError(result.reason)
    try {
      return await this.#failover.run({ operation, kind: 'read', route, send, classify })
    } finally {
      isDone = true
    }
  }

  /** Probes the node of a listener until the result is cancelled, and calls `leave` if another node has been healthier for `spanMsMin`. */
  whenUnhealthy(host: RemoteHost, group: NeededGroup, leave: () => void, spanMsMin: number = 0): Timer {
    return this.#failover.pool.health.watch(host, { group, sentMs: null, spanMsMin, leave })
  }
}

export function classifyError(error: unknown): Verdict {
  if (error instanceof NotSentError) return 'unavailable'
  if (error instanceof ReplyError && classifyErrorReply(error.message) === 'unavailable') return 'unavailable'
  return error instanceof ReplyError || error instanceof HoldfastError ? 'rejected' : 'unknown'
}
