/**
 * The types that consensus (`raft`) and the WAL (`storage`) share, so that neither has to import the other.
 */

import assert from 'node:assert/strict'
import type { ByteString } from './bytes.ts'
import type { ReplicaId } from './ids.ts'

declare const termTag: unique symbol
declare const logIndexTag: unique symbol

export type Term = number & { readonly [termTag]: true }
/** Position in a group's log; the first entry has index 1, 0 means "before the first". */
export type LogIndex = number & { readonly [logIndexTag]: true }

export const TERM_ZERO = 0 as Term
export const INDEX_ZERO = 0 as LogIndex

export function makeTerm(value: number): Term {
  assert(Number.isSafeInteger(value) && value >= 0, `not a term: ${value}`)
  return value as Term
}

export function makeLogIndex(value: number): LogIndex {
  assert(Number.isSafeInteger(value) && value >= 0, `not a log index: ${value}`)
  return value as LogIndex
}

/**
 * What an entry is for. `empty`: the first entry of a leader's term (Raft §5.4.2, §8);
 * `command`: a payload for the group's state machine; `membership`: a configuration change.
 */
export const EntryKind = { empty: 0, command: 1, membership: 2 } as const
export type EntryKind = (typeof EntryKind)[keyof typeof EntryKind]

export type Entry = {
  readonly index: LogIndex
  readonly term: Term
  readonly kind: EntryKind
  /** Opaque to the `raft` and `storage` layers. It must not be modified after it is passed to them. */
  readonly payload: Uint8Array
}

export type LogPosition = { readonly term: Term; readonly index: LogIndex }

/** Raft's persistent state other than the log (Raft Fig. 2). `commit` may lag; it only saves replay work. */
export type HardState = {
  readonly term: Term
  readonly vote: ReplicaId | null
  readonly commit: LogIndex
}

export function payloadBytes(entries: readonly Entry[]): number {
  return entries.reduce((sum, { payload }) => sum + payload.length, 0)
}

/** The digest of a group's state after the entry at `index`. */
export type StateDigest = { readonly index: number; readonly digest: ByteString }
