/** The single writes, atomic commits and transactions that a handle sends as the members of a frame. */

import type { ByteString } from '../../base/bytes.ts'
import type { MemberResult } from '../../server/tables/commits/member-results.ts'
import type { Reply } from '../../state/keys/reply.ts'
import type { Priority } from '../../state/tables/executor/execute-round.ts'
import type { Check } from './key-changes.ts'
import type { Statements } from './transaction-statements.ts'
import type { ChangeResult, RowChange } from './write-operations.ts'

type Commands = readonly (readonly ByteString[])[]

/** `results` has the keys of each insert and the count of each update of an atomic commit. */
export type CommitResult =
  | { readonly kind: 'committed'; readonly replies: readonly Reply[]; readonly results?: readonly unknown[] }
  | Exclude<MemberResult, { readonly kind: 'committed' | 'failed' | 'again' }>

/** The calls that a handle turns into members. No node has them as operations. */
export type MemberCalls = {
  /** A single write. */
  change(change: RowChange): Promise<ChangeResult>
  /** An atomic commit. It takes its place among the handle's key calls. */
  commit(checks: readonly Check[], commands: Commands, changes: readonly RowChange[]): Promise<CommitResult>
  /** Commits a transaction if every result that its callback has seen still holds. `tenant` is the value of its shard key. */
  transact(
    checks: readonly Check[],
    commands: Commands,
    statements: Statements,
    options: {
      readonly isAborted?: boolean
      readonly priority?: Priority
      readonly tenant?: string | undefined
    },
  ): Promise<CommitResult>
}

export type Member = {
  [Name in keyof MemberCalls]: readonly [Name, ...Parameters<MemberCalls[Name]>]
}[keyof MemberCalls]
