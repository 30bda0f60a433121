/**
 * A handle encodes the statements of a small write, commit or transaction once. The bytes are its copy of the caller's values, and
 * reach the executor unchanged. A header lists their tables and privileges, so that the gateway can authorize and route the member
 * without decoding it (docs/internals/formats/library-calls.md#row-writes).
 */

import { Buffer } from 'node:buffer'
import type { ByteString } from '../base/bytes.ts'
import type { MemberHeader } from '../state/tables/executor/encoded-member.ts'
import { decodeByteString, Encoder } from '../state/tables/values/value-codec.ts'
import { invalidArgument } from './arguments.ts'
import type { Member } from './operations/members.ts'
import type { Statement } from './operations/transaction-statements.ts'
import { accessOf, methodOf, partsOf, revealsRows } from './write-arguments.ts'

type Header = MemberHeader | null

/** The bytes take the place of the statements. Without a header, the gateway decodes and plans them. */
type WithBytes =
  | readonly ['change', bytes: ByteString, Header]
  | readonly ['commit', checks: Commit[1], commands: Commit[2], bytes: ByteString, Header]
  | readonly ['transact', checks: Commit[1], commands: Commit[2], bytes: ByteString, Transaction[4], Header]
type Commit = Extract<Member, { 0: 'commit' }>
type Transaction = Extract<Member, { 0: 'transact' }>

export type SentMember = Member | WithBytes

/** A larger member is sent alone, with its statements as plain values. */
export const MEMBER_BYTES_MAX: number = 64 * 1024

/** Null while it is in use, because a getter in a value may start another write. */
let spareEncoder: Encoder | null = null

/** Returns null if the statements are too large, or are not plain data. */
export function encodeMember(member: Member): SentMember | null {
  if (member[0] !== 'change' && member[3].length === 0) return member
  const encoder = spareEncoder ?? new Encoder(Buffer.allocUnsafeSlow(MEMBER_BYTES_MAX))
  spareEncoder = null
  const length = encoder.encodeAt(member[member[0] === 'change' ? 1 : 3], 0, MEMBER_BYTES_MAX)
  spareEncoder = encoder
  if (length === null) return null
  const bytes = encoder.bytes.toString('latin1', 0, length)
  if (member[0] === 'change') return ['change', bytes, headerOf([member[1]], false)]
  if (member[0] === 'commit') return ['commit', member[1], member[2], bytes, headerOf(member[3], false)]
  const { 1: checks, 2: commands, 3: statements, 4: options } = member
  const header =
    options.priority === undefined
      ? headerOf(
          statements.map((one) => one[0]),
          true,
        )
      : null
  return ['transact', checks, commands, bytes, options, header]
}

/**
 * Returns null if the member needs the gateway: to resolve related tables, to check declared constraints, or because it reads no
 * row and so need not wait for a view. The header of a transaction has no duplicates. Any other has one entry for each statement.
 */
function headerOf(statements: readonly Statement[], isTransaction: boolean): Header {
  const header: (string | number)[] = []
  let readsRows = isTransaction
  for (const statement of statements) {
    let reveals = false
    if (statement[0] === 'Query') {
      if (statement[2] === 'related') return null
    } else {
      const { method, rows, options } = partsOf(statement)
      const isEmpty = Array.isArray(rows) && rows.length === 0
      if (isEmpty || (options.related ?? statement[5]) !== undefined) return null
      reveals = revealsRows(method, options, isTransaction)
      readsRows ||=
        method === 'Update' ||
        (method === 'Delete' && (reveals || !Array.isArray(rows))) ||
        (options.by ?? options.strictFields) !== undefined ||
        (options.onConflict ?? 'replace') !== 'replace'
    }
    const access = accessOf(methodOf(statement[0]), reveals)
    if (!isTransaction || entryOf(header, statement[1], access) < 0) header.push(statement[1], access)
  }
  return readsRows ? header : null
}

/** Returns the number of the header's entry for this table and access, or -1. */
export function entryOf(header: MemberHeader, name: string, access: number): number {
  for (let at = 0; at < header.length; at += 2)
    if (header[at] === name && header[at + 1] === access) return at / 2
  return -1
}

/** Returns the encoded statements of a member, or null if it has them as plain values. */
export function bytesOf(member: SentMember): ByteString | null {
  const statements = member[member[0] === 'change' ? 1 : 3]
  if (typeof statements !== 'string') return null
  if (statements.length > MEMBER_BYTES_MAX)
    throw invalidArgument(`the encoded statements of a member have at most ${MEMBER_BYTES_MAX} bytes`)
  return statements
}

/** Reverses `encodeMember`. It does not validate the statements. */
export function decodeMember(member: SentMember): Member {
  const bytes = bytesOf(member)
  if (bytes === null) return member as Member
  return (member as readonly unknown[]).with(
    member[0] === 'change' ? 1 : 3,
    decodeByteString(bytes),
  ) as unknown as Member
}
