/**
 * Reads a key's revision at the caller's position in the call order. It also checks that the key exists, because a watched key
 * keeps a revision while it is absent.
 */
import type { ByteString } from '../../base/bytes.ts'
import { inDatabase } from '../../redis/acl/authorize-request.ts'
import type { KeySession } from '../../redis/call-handler.ts'
import { internalCommand } from '../../redis/data-request.ts'
import type { DedupTag } from '../../state/keys/command.ts'
import { isError, type Reply } from '../../state/keys/reply.ts'

/** With a request ID, the read goes through the log and its session records the result. */
export async function readRevision(keys: KeySession, key: ByteString, tag: DedupTag | null): Promise<Reply> {
  const exists = internalCommand(['exists', key])
  const watch = internalCommand(['holdfast.watch', key])
  if (tag !== null && keys.reserve !== undefined) {
    const refusal = keys.refusalOf(exists) ?? keys.refusalOf(watch)
    if (refusal !== null) return refusal
    // `keys.execute` would demand the privilege for MULTI too.
    return keys.reserve(async (position) => {
      await position.reached
      const replies = position.execute(
        inDatabase({ kind: 'transaction', watches: [], commands: [exists, watch], tag }, keys.database),
      )
      position.release()
      return revisionOf(await replies)
    })
  }
  let isPresent = false
  const notePresence = (reply: Reply): boolean => {
    isPresent = reply === 1
    return false
  }
  const replies = await Promise.all([
    keys.execute({ ...exists, needsLog: notePresence }),
    // A hash with expired fields has no revision until `holdfast.watch` has deleted them.
    keys.execute({
      ...internalCommand(['holdfast.revisions', key]),
      needsLog: (reply) => isPresent && Array.isArray(reply) && reply[0] === null,
      logged: { info: watch.info, args: watch.args },
    }),
  ])
  return revisionOf(replies)
}

function revisionOf(replies: Reply): Reply {
  if (!Array.isArray(replies)) return replies
  const [exists, revisions] = replies as [Reply, Reply]
  return (
    [exists, revisions].find(isError) ?? (exists === 0 ? null : ((revisions as readonly Reply[])[0] ?? null))
  )
}
