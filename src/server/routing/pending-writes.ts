/**
 * The forwarded writes that a leader has accepted and not yet applied. A gateway's retry joins its original here: the session would
 * make the retry harmless, but it would still lengthen the backlog that has caused it.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Responder } from '../../replica/common/outcome.ts'
import type { KvCommand } from '../../state/keys/command.ts'
import type { Reply } from '../../state/keys/reply.ts'
import type { ForwardHeader } from './forward-codec.ts'

type Pending = { readonly command: KvCommand; readonly responders: Responder<Reply>[] }

export class PendingWrites {
  readonly #byTag = new Map<string, Pending>()

  /** Returns the responder with which to propose the command, or null if `responder` will get the outcome of its original. */
  join(
    { group, term }: ForwardHeader,
    command: KvCommand,
    responder: Responder<Reply>,
  ): Responder<Reply> | null {
    if (!('session' in command) || command.session === null) return responder
    const tag = `${group} ${term} ${command.session.sequence} ${command.session.id}`
    const original = this.#byTag.get(tag)
    if (original !== undefined) {
      // The attempts of a commit share their client's tag, but each is planned separately.
      if (!isDeepStrictEqual({ ...original.command, session: command.session }, command)) return responder
      original.responders.push(responder)
      return null
    }
    const responders = [responder]
    this.#byTag.set(tag, { command, responders })
    return {
      reply: (reply) => {
        this.#byTag.delete(tag)
        for (const one of responders) one.reply(reply)
      },
      fail: (failure) => {
        this.#byTag.delete(tag)
        for (const one of responders) one.fail(failure)
      },
    }
  }
}
