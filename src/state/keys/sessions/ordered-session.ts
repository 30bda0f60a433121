/**
 * The protocol of ordered sessions, whose writes a group executes only in increasing sequence order
 * (docs/internals/formats/keyspace.md, "Ordered sessions"). The client shares this module; session.ts enforces the rule.
 */
import { error } from '../reply.ts'

/** The first bytes of an ordered session's ID, in hexadecimal. */
export const ORDERED_SESSION_PREFIX = 'ff6f726401'

export const SESSION_OVERTAKEN = error(
  'SESSIONOVERTAKEN a later write of the session was executed first: the command was not executed',
)
