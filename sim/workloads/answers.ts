/** Classifies error replies by whether the command may have been applied. */
import type { ClientReply } from '../cluster/redis-client.ts'

/** Errors that guarantee that the command was not applied. An error that matches neither pattern fails the run. */
const REFUSALS = /^(CLUSTERDOWN|TRYAGAIN|LOADING|MISCONF|ERR max number of clients)/
const UNKNOWN = /^ERR 8004 /

export function isRefusal(reply: ClientReply): boolean {
  return reply.kind === 'error' && REFUSALS.test(reply.text)
}

export function isUnknown(reply: ClientReply): boolean {
  return reply.kind === 'lost' || (reply.kind === 'error' && UNKNOWN.test(reply.text))
}
