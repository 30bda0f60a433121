/** Implements WATCH with two state machine commands: a read, and a write for the keys that do not exist. */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import type { Reply } from '../../state/keys/reply.ts'
import { internalCommand, type ParsedCommand } from '../data-request.ts'

type Execute = (command: ParsedCommand, respond: (reply: Reply) => void) => void

/** Responds with one revision per key, or with an error. */
export function watchKeys(
  keys: readonly ByteString[],
  database: number,
  execute: Execute,
  respond: (reply: Reply) => void,
): void {
  execute(internalCommand(['holdfast.revisions', ...keys], database), (revisions) => {
    if (!isArray(revisions)) {
      respond(revisions)
      return
    }
    assert(revisions.length === keys.length)
    const missing = keys.filter((_key, at) => revisions[at] === null)
    if (missing.length === 0) {
      respond(revisions)
      return
    }
    execute(internalCommand(['holdfast.watch', ...missing], database), (traced) => {
      if (!isArray(traced)) {
        respond(traced)
        return
      }
      assert(traced.length === missing.length)
      let next = 0
      respond(revisions.map((revision) => revision ?? (traced[next++] as Reply)))
    })
  })
}

function isArray(reply: Reply): reply is readonly Reply[] {
  return Array.isArray(reply)
}
