/**
 * Executes the pops of blocked clients exactly once. A pop whose reply is lost would drop an element, and the client could not
 * get it back. So each pop carries a session tag (docs/internals/formats/keyspace.md, "Sessions") and is repeated under it while
 * its outcome is unknown. Sessions migrate with their slots, so a repeat finds the stored reply in another group too.
 */
import { redisErrorLine } from '../../../../base/errors/error-edges.ts'
import { storageError } from '../../../../base/errors/errors.ts'
import { type Clock, sleep } from '../../../../env/clock.ts'
import type { Random } from '../../../../env/random.ts'
import type { ParsedCommand } from '../../../../redis/data-request.ts'
import { WRONG_TYPE } from '../../../../state/keys/errors.ts'
import { isError, type Reply } from '../../../../state/keys/reply.ts'
import { GatewaySession } from '../../../routing/gateway-session.ts'

type Execute = (command: ParsedCommand) => Promise<Reply>

/** How long a pop with an unknown outcome is retried. After that the client is told that the outcome is unknown. */
const REPEAT_MS_MAX = 30_000
const REPEAT_PAUSE_MS = 50
const OUTCOME_UNKNOWN = redisErrorLine(storageError('outcomeUnknown', {}))
const TRANSIENT = /^(TRYAGAIN(?! \d+ nodeDraining)|CLUSTERDOWN|LOADING)/

export class ExactPops {
  readonly #clock: Clock
  readonly #session: GatewaySession

  constructor(clock: Clock, random: Random) {
    this.#clock = clock
    this.#session = new GatewaySession(clock, random)
  }

  /** Retries stop once `isClientGone` returns true, because a retry could pop an element that no client receives. */
  async execute(command: ParsedCommand, execute: Execute, isClientGone: () => boolean): Promise<Reply> {
    // Renewing a full session is safe: pops in flight keep their old session, and a group stores replies per session.
    if (!this.#session.hasCapacity) this.#session.renew()
    const tag = this.#session.open()
    const first = await execute({ ...command, tag })
    const reply = isUnknown(first)
      ? ((await this.#resolve({ ...command, tag }, execute, isClientGone)) ?? first)
      : first
    this.#session.release(tag)
    if (!isError(first) || !first.text.startsWith('SESSION')) return reply
    // The group refused the session, as it does if this node's clock is hours off, and executed nothing.
    this.#session.renew()
    return execute(command)
  }

  /** Undefined if the outcome stays unknown. */
  async #resolve(
    tagged: ParsedCommand,
    execute: Execute,
    isClientGone: () => boolean,
  ): Promise<Reply | undefined> {
    const endMs = this.#clock.monotonicMs() + REPEAT_MS_MAX
    while (this.#clock.monotonicMs() < endMs) {
      await sleep(this.#clock, REPEAT_PAUSE_MS)
      if (isClientGone()) break
      const reply = await execute(tagged)
      if (!isError(reply) || reply.text === WRONG_TYPE.text) return reply
      if (!isUnknown(reply) && !TRANSIENT.test(reply.text)) break
    }
    return undefined
  }
}

function isUnknown(reply: Reply): boolean {
  return isError(reply) && reply.text === OUTCOME_UNKNOWN
}
