/**
 * Nothing is in flight beside a frame of commits, so a key call between two commits would cost each of them a WAL sync. Short key
 * calls therefore join the frame, as commits of their own commands (docs/internals/design/call-order.md#commits).
 */

import type { CommitResult } from '../../api/operations/commit-operations.ts'
import type { ByteString } from '../../base/bytes.ts'
import { isCheapRead } from '../../redis/cheap-reads.ts'
import type { Reply } from '../../state/keys/reply.ts'

export type KeyMember = {
  readonly commands: readonly (readonly ByteString[])[]
  /** Turns the result of the commit into that of the call. */
  readonly resultOf: (result: CommitResult) => unknown
}

/** Each of these writes has a short reply, and behaves alike inside a commit. */
const WRITES: ReadonlySet<string> = new Set(['set', 'del', 'incrby', 'hset', 'pexpire', 'holdfast.qadd'])
/** The session stores the replies of a frame, so after a larger one the next `SKIPPED_READS` reads join none. */
const REPLY_BYTES_MAX = 4 * 1024
const SKIPPED_READS = 1_024

export class KeyMembers {
  #readsToSkip = 0

  /** Returns null if the call cannot join a frame. */
  of(operation: string, argument: unknown): KeyMember | null {
    if (operation === 'revision') {
      const commands = ['exists', 'holdfast.watch'].map((name) => [name, argument as ByteString])
      return { commands, resultOf: revisionOf }
    }
    if (operation !== 'command') return null
    const words = argument as readonly ByteString[]
    const name = words[0] ?? ''
    if (!WRITES.has(name)) {
      if (!isCheapRead(name, words)) return null
      if (this.#readsToSkip > 0) {
        this.#readsToSkip -= 1
        return null
      }
    }
    return { commands: [words], resultOf: this.#onlyReply }
  }

  readonly #onlyReply = (result: CommitResult): unknown => {
    if (result.kind !== 'committed') return failureOf(result)
    const [reply] = result.replies
    if (typeof reply === 'string' && reply.length > REPLY_BYTES_MAX) this.#readsToSkip = SKIPPED_READS
    return reply
  }
}

/** A watched key keeps a revision while it is absent, but the revision of an absent key is null. */
function revisionOf(result: CommitResult): unknown {
  if (result.kind !== 'committed') return failureOf(result)
  const [exists, revisions] = result.replies
  return exists === 0 ? null : ((revisions as readonly Reply[])[0] ?? null)
}

function failureOf(result: CommitResult): unknown {
  return result.kind === 'commandFailed' ? result.error : result
}
