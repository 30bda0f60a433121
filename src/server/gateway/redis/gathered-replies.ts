/** Gathers the replies of a command that spans several groups, and combines them with `merge` after the last one. */
import type { KvCommand } from '../../../state/keys/command.ts'
import { isError, type Reply } from '../../../state/keys/reply.ts'
import { isOutOfScope } from '../../../state/keys/slots/out-of-scope.ts'
import type { OperationFailure, OperationResponder } from '../../routing/operation.ts'
import type { OrderedCommand } from './command-order.ts'

export type GatheredRepliesOptions = {
  readonly command: OrderedCommand
  readonly count: number
  readonly merge: (replies: readonly Reply[]) => Reply
  /** Releases the session tag of a refused command, which is resent under a new tag. */
  readonly giveUp: (tagged: KvCommand) => void
}

export class GatheredReplies {
  readonly #options: GatheredRepliesOptions
  readonly #replies: Reply[] = []
  #missing: number
  #failure: OperationFailure | null = null

  constructor(options: GatheredRepliesOptions) {
    this.#options = options
    this.#missing = options.count
  }

  /** `part` identifies the group and its slots. A retry skips the parts that have executed the write. */
  from(part: string): OperationResponder<Reply> {
    const { command, giveUp } = this.#options
    return {
      readLane: command.readLane,
      dispatched: (group, route) => command.dispatched(group, route),
      reply: (reply, tagged) => {
        if (isOutOfScope(reply) && tagged !== undefined) {
          giveUp(tagged as KvCommand)
          command.doneBy ??= new Set()
        }
        if (command.isWrite && !isError(reply)) {
          command.doneBy ??= new Set()
          command.doneBy.add(part)
        }
        this.#replies.push(reply)
        this.#settle()
      },
      // Wait for the other groups, so that none of their writes takes effect after the reply.
      fail: (failure) => {
        if (this.#failure === null || failure.kind === 'unknown') this.#failure = failure
        this.#settle()
      },
    }
  }

  #settle(): void {
    const { command, merge } = this.#options
    this.#missing -= 1
    if (this.#missing > 0) return
    if (this.#failure === null) command.reply(merge(this.#replies))
    else command.fail(this.#failure)
  }
}
