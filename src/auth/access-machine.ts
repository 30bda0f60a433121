/**
 * The part of the control group's state machine that stores users and roles (docs/internals/formats/access.md).
 *
 * A change names the revision that it was planned on and applies only to that revision, so a resent command never
 * applies twice. The request IDs of the latest revisions tell a resent command from one that lost a race.
 */
import { type ByteString, bytesToUtf8, utf8ToBytes } from '../base/bytes.ts'
import {
  type Done,
  type MachineView,
  META_PARTITION,
  META_PREFIX,
  type Need,
  type Write,
} from '../base/machine.ts'
import { applyEdits, requireAtMost, type StoredEdit } from './apply-edits.ts'
import { type AccessRefusal, AccessRefused } from './edits.ts'
import { ACCESS_LIMITS, type AccessState, INITIAL_ACCESS } from './model.ts'

export const ACCESS_KEY: ByteString = `${META_PREFIX}access`
/** Separate from the state, so that confirming a revision does not parse all users. */
export const ACCESS_HEAD_KEY: ByteString = `${META_PREFIX}access head`
export const REQUESTS_KEPT = 128

/** `requests`: the IDs that produced the latest revisions, oldest first. */
type Head = { readonly revision: number; readonly requests: readonly string[] }

type ChangeCommand = {
  readonly kind: 'changeAccess'
  readonly baseRevision: number
  readonly request: string
  readonly edits: readonly StoredEdit[]
}

/** `known`: the revision that the sender already has. */
export type AccessCommand = ChangeCommand | { readonly kind: 'readAccess'; readonly known: number }

export type AccessReply =
  /** Null: the sender's revision is current. */
  | { readonly kind: 'access'; readonly state: AccessState | null }
  /** `unknown`: the base revision is too old to tell whether an earlier copy of the command applied. */
  | {
      readonly kind: 'accessChanged'
      readonly outcome: 'applied' | 'conflict' | 'unknown'
      readonly state: AccessState
    }
  | { readonly kind: 'accessRefused'; readonly refusal: AccessRefusal; readonly message: string }

// A host may fetch only the first key of a `Need`, so a `Need` never lists a key that is already known.
const NEED_STATE: Need = { kind: 'need', keys: [ACCESS_KEY], ranges: [] }
const NEED_HEAD: Need = { kind: 'need', keys: [ACCESS_HEAD_KEY], ranges: [] }
const INITIAL_HEAD: Head = { revision: 0, requests: [] }

export function isAccessCommand(command: { readonly kind: string }): command is AccessCommand {
  return command.kind === 'changeAccess' || command.kind === 'readAccess'
}

export function executeAccessCommand(view: MachineView, command: AccessCommand): Done<AccessReply> | Need {
  const storedHead = view.get(ACCESS_HEAD_KEY)
  if (storedHead === undefined) return NEED_HEAD
  const head = storedHead === null ? INITIAL_HEAD : (JSON.parse(storedHead) as Head)
  if (command.kind === 'readAccess' && command.known === head.revision)
    return done({ kind: 'access', state: null })
  const stored = view.get(ACCESS_KEY)
  if (stored === undefined) return NEED_STATE
  const state = stored === null ? INITIAL_ACCESS : decodeAccess(stored)
  if (command.kind === 'readAccess') return done({ kind: 'access', state })
  if (command.baseRevision !== head.revision)
    return done({ kind: 'accessChanged', outcome: pastOutcome(head, command), state })
  try {
    return change(head, state, command)
  } catch (error) {
    if (!(error instanceof AccessRefused)) throw error
    return done({ kind: 'accessRefused', refusal: error.kind, message: error.message })
  }
}

export function decodeAccess(record: ByteString): AccessState {
  return JSON.parse(bytesToUtf8(record)) as AccessState
}

/** Throws `AccessRefused` if the record is too large. */
export function encodeAccess(state: AccessState): ByteString {
  const record = utf8ToBytes(JSON.stringify(state))
  requireAtMost(record.length, ACCESS_LIMITS.recordBytes, 'bytes for all users, roles and grants together')
  return record
}

function change(head: Head, before: AccessState, { edits, request }: ChangeCommand): Done<AccessReply> {
  const state = applyEdits(before, edits)
  const next: Head = { revision: state.revision, requests: [...head.requests, request].slice(-REQUESTS_KEPT) }
  return done({ kind: 'accessChanged', outcome: 'applied', state }, [
    { partition: META_PARTITION, key: ACCESS_KEY, value: encodeAccess(state) },
    { partition: META_PARTITION, key: ACCESS_HEAD_KEY, value: JSON.stringify(next) },
  ])
}

function pastOutcome(
  head: Head,
  { baseRevision, request }: ChangeCommand,
): 'applied' | 'conflict' | 'unknown' {
  const winner = head.requests[head.requests.length - (head.revision - baseRevision)]
  if (winner === undefined) return 'unknown'
  return winner === request ? 'applied' : 'conflict'
}

function done(reply: AccessReply, writes: readonly Write[] = []): Done<AccessReply> {
  return { kind: 'done', writes, clearsData: false, reply }
}
