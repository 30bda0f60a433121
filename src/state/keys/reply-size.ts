/** Estimates the size of a reply, in transit and in storage. */
import type { Reply } from './reply.ts'

const ELEMENT_BYTES = 8
const SAMPLED_ELEMENTS = 32

export function replyBytes(reply: Reply): number {
  if (typeof reply === 'string') return ELEMENT_BYTES + reply.length
  if (reply === null || typeof reply !== 'object') return ELEMENT_BYTES
  if (!('kind' in reply)) return sum(reply)
  switch (reply.kind) {
    case 'map':
    case 'pairs':
    case 'nestedMap':
      return sum(reply.entries.flat())
    case 'set':
      return sum(reply.members)
    case 'status':
    case 'error':
    case 'double':
    case 'verbatim':
      return ELEMENT_BYTES + reply.text.length
    default:
      return ELEMENT_BYTES
  }
}

function sum(replies: readonly Reply[]): number {
  return replies.reduce<number>((bytes, reply) => bytes + replyBytes(reply), ELEMENT_BYTES)
}

/** Extrapolates from a sample, because a pass over millions of elements would block the event loop. */
export function estimateReplyBytes(reply: Reply): number {
  const elements = elementsOf(reply)
  if (elements === null || elements.length === 0) return replyBytes(reply)
  const step = Math.ceil(elements.length / SAMPLED_ELEMENTS)
  let [bytes, count] = [0, 0]
  // An odd step samples both fields and values of a flat list of pairs.
  for (let at = 0; at < elements.length; at += step | 1, count++)
    bytes += estimateReplyBytes(elements[at] as Reply)
  return Math.ceil((bytes / count) * elements.length)
}

function elementsOf(reply: Reply): readonly Reply[] | null {
  if (reply === null || typeof reply !== 'object') return null
  if (!('kind' in reply)) return reply
  if ('entries' in reply) return reply.entries
  return reply.kind === 'set' ? reply.members : null
}
