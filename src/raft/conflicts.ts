/**
 * Recognises messages that are impossible while every replica keeps its durable state. They occur when a disk is
 * rolled back to an older copy. `step` asserts that they do not occur, so the host checks each message first.
 */
import { Buffer } from 'node:buffer'
import type { Entry, LogIndex, LogPosition } from '../base/log-entry.ts'
import { type Core, isRepairing } from './core.ts'
import type { Append, Message } from './message.ts'
import type { Conflict } from './raft.ts'

export function findConflict(core: Core, message: Message): Conflict | null {
  if (message.term < core.term) return null
  const isSameTerm = message.term === core.term
  if (message.kind === 'append' || message.kind === 'heartbeat') {
    if (isSameTerm && core.leader !== null && core.leader !== message.from) return { kind: 'secondLeader' }
    // Skip the log checks during repair: a corrupt log is known to be incomplete, and may hold entries that were overwritten.
    if (isRepairing(core)) return null
    if (message.kind === 'append') return findContradiction(core, message)
    // A heartbeat's commit index never exceeds what this replica has acknowledged.
    return message.commit > core.log.lastIndex ? { kind: 'lostEntries', index: message.commit } : null
  }
  if (!isSameTerm || core.role !== 'leader') return null
  if (message.kind === 'heartbeatReply' && message.round > core.round) return { kind: 'unknownRound' }
  const isAhead =
    message.kind === 'appendReply' && message.conflict === null && message.index > core.log.lastIndex
  return isAhead ? { kind: 'followerAhead', index: message.index } : null
}

/**
 * Finds an entry in the append that differs from a committed local entry. That is normally impossible: the leader of this
 * term or a later one has every committed entry.
 */
function findContradiction(core: Core, { previous, entries }: Append): Conflict | null {
  if (previous.index > core.commit) return null
  if (hasOtherTerm(core, previous)) return { kind: 'contradicted', index: previous.index }
  for (const entry of entries) {
    if (entry.index > core.commit) break
    if (hasOtherTerm(core, entry) || hasOtherPayload(core, entry))
      return { kind: 'contradicted', index: entry.index }
  }
  return null
}

/**
 * Whether the position's term conflicts with the local log. Terms never decrease along a log, so the base's term is an upper
 * bound for compacted entries.
 */
function hasOtherTerm({ log }: Core, { index, term }: LogPosition): boolean {
  return index < log.base.index ? term > log.base.term : log.termAt(index) !== term
}

/**
 * Payloads are compared as well as terms, because a replica that forgot its vote can help elect a second leader in the same
 * term.
 */
function hasOtherPayload({ log }: Core, { index, payload }: Entry): boolean {
  return index > log.base.index && Buffer.compare(log.entryAt(index as LogIndex).payload, payload) !== 0
}
