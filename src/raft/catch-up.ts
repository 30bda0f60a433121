/**
 * The leader's side of replication to a peer that needs compacted entries.
 *
 * The host may still have those entries on disk, in its log history. The core asks for one batch at a time
 * (`Ready.historyToRead`), and sends what the host supplies as an ordinary append, under the usual flow control. If the
 * host lacks the entries, the peer needs a snapshot.
 *
 * The history holds only committed entries, so a batch is valid in any term, however late the host supplies it.
 */
import assert from 'node:assert/strict'
import { type Entry, type LogIndex, type LogPosition, payloadBytes } from '../base/log-entry.ts'
import { type Core, send } from './core.ts'
import { MESSAGE_ENTRIES_MAX } from './message.ts'
import type { Progress } from './progress.ts'
import type { HistoryBatch, HistoryRequest } from './raft.ts'

/** Call when the entry before `peer.next` is compacted. Reading from disk is expensive, so only recently active peers are served. */
export function catchUp(core: Core, peer: Progress): void {
  if (!peer.isRecentlyActive) return
  const { historyWindowBytes } = core.options
  if (historyWindowBytes === undefined) return requestSnapshot(core, peer)
  const after = (peer.next - 1) as LogIndex
  const previous = peer.historyPosition?.index === after ? peer.historyPosition : null
  // An empty append finds the match point, or reveals that an earlier append was lost.
  if (previous !== null && peer.isDue) sendBatch(core, peer, previous, [])
  const { state, inflights } = peer
  const hasCapacity =
    state === 'replicate' && inflights.bytes < historyWindowBytes && inflights.hasCapacityFor(1)
  if (peer.isReadingHistory || (previous !== null && !hasCapacity)) return
  peer.isReadingHistory = true
  core.historyToRead.push({ to: peer.id, after })
}

/** Takes the host's answer to a request. `batch` is null if the history lacks the entries. */
export function supplyHistory(core: Core, { to, after }: HistoryRequest, batch: HistoryBatch | null): void {
  const peer = core.peerById.get(to)
  if (peer === undefined) return
  peer.isReadingHistory = false
  core.flushNeeded = true
  // The peer's position may have changed during the read. The flush then asks again.
  if (peer.isBlocked || peer.next - 1 !== after || after >= core.log.base.index) return
  if (batch === null) return requestSnapshot(core, peer)
  assert(batch.previous.index === after && batch.entries.length > 0, 'the batch must continue the request')
  // A probe carries no entries, because it is resent after every heartbeat reply.
  const mayCarryEntries = peer.state === 'replicate' && peer.inflights.hasCapacityFor(0)
  const count = mayCarryEntries ? Math.min(core.commit - after, MESSAGE_ENTRIES_MAX) : 0
  sendBatch(core, peer, batch.previous, batch.entries.slice(0, count))
}

function sendBatch(core: Core, peer: Progress, previous: LogPosition, entries: readonly Entry[]): void {
  const { id: from, term, commit } = core
  send(core, { kind: 'append', from, to: peer.id, term, previous, entries, commit })
  const last = entries.at(-1) ?? previous
  peer.historyPosition = { term: last.term, index: last.index }
  peer.sentCommit = commit
  // A batch's size is unknown until it is read. One that exceeds the rest of the window is sent anyway, and fills the window.
  peer.sent(last.index, Math.min(payloadBytes(entries), peer.inflights.spareBytes))
}

function requestSnapshot(core: Core, peer: Progress): void {
  peer.toSnapshot()
  core.snapshotsToSend.push({ to: peer.id, minIndex: core.log.base.index })
}
