/**
 * The gateway passes the statements of a member on as the handle has encoded them, and the views' thread plans them just before
 * their round (docs/internals/design/tables/commit-queue.md#planning).
 */

import type { ByteString } from '../../../base/bytes.ts'

/** The tables that a member uses. Each entry has two items: a name, and a number for the privileges that it needs there. */
export type MemberHeader = readonly (string | number)[]

export type EncodedMember = {
  readonly kind: 'write' | 'commit' | 'transaction'
  readonly bytes: ByteString
  /** The gateway has authorized these entries, and has not seen the statements. */
  readonly header: MemberHeader
  /** For each entry of the header, the position of its shard in the frame. */
  readonly drafts: readonly number[]
  /** The value of the shard key by which the gateway has chosen the shards of sharded tables. */
  readonly tenant: string | undefined
}
