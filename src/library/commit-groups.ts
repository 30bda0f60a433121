/**
 * Every commit has a fixed cost on the node, however small it is. A handle therefore joins consecutive small commits
 * into one group, and divides the result among them. If the group writes nothing, its members are sent separately, so
 * that each succeeds or fails on its own (docs/internals/design/collections/atomic-commits.md#group-commit).
 */

import type { Operations } from '../api/operations/table.ts'
import { sizeOf } from '../api/operations/value-size.ts'
import { AS_GROUP, hasCommitResult, partsOf } from '../api/write-arguments.ts'
import { hasCrossRouteDependency } from '../kv/outbox/command-dependencies.ts'
import { GroupRoutes } from './group-routes.ts'
import type { Transport } from './transport.ts'

export type CommitArguments = Parameters<Operations['commit']>
type CommitResult = Awaited<ReturnType<Operations['commit']>>

/** These keep a group within 4 MiB, and within the 1,024 row changes of a commit. */
export const GROUP_COMMITS_MAX = 128
const MEMBER_CHANGES_MAX = 8
const MEMBER_BYTES_MAX = 32 * 1024
const NO_CHECKS = [] as const

/**
 * The errors after which the members of a group are not sent again: the group may have been applied, or they have no
 * time left.
 */
const FINAL_CODES: readonly unknown[] = ['outcomeUnknown', 'internalError', 'closed', 'deadlineExceeded']

/**
 * After a group has failed, the next commits are sent one by one. Their number doubles with each failed group and halves
 * with each successful one, within these bounds.
 */
const BACKOFF_COMMITS_MIN = 8
const BACKOFF_COMMITS_MAX = 4_096

export class GroupBackoff {
  readonly routes: GroupRoutes = new GroupRoutes()
  #commits = BACKOFF_COMMITS_MIN
  #left = 0

  /** Whether the next commit must be sent on its own. */
  skips(): boolean {
    return this.#left-- > 0
  }

  /**
   * Awaits the result of a group and updates the backoff. Returns null if the group wrote nothing. The caller then
   * sends each member on its own, and the one at fault gets its error.
   */
  async outcomeOf(sent: Promise<CommitResult>): Promise<Extract<CommitResult, { kind: 'committed' }> | null> {
    const { version } = this.routes
    const result = await sent.catch((error: unknown) => {
      if (FINAL_CODES.includes((error as { readonly code?: unknown }).code)) throw error
      return null
    })
    const isCommitted = result?.kind === 'committed' && !result.isStale
    if (result?.placement !== undefined) this.routes.learn(result.placement)
    // Do not back off if the placement has changed since the group was formed, because the next group will use the new
    // one.
    if (version === this.routes.version) this.record(isCommitted)
    return isCommitted ? result : null
  }

  record(isSuccess: boolean): void {
    if (!isSuccess) this.#left = this.#commits
    this.#commits = isSuccess
      ? Math.max(BACKOFF_COMMITS_MIN, this.#commits / 2)
      : Math.min(BACKOFF_COMMITS_MAX, 2 * this.#commits)
  }
}

/**
 * Whether a commit may join a group. It must be small, and have no checks or filters. Checks and the filters of deletes
 * see the state before the log entry, so they would miss the writes of earlier members.
 */
export function canJoinGroup([checks, commands, changes]: CommitArguments): boolean {
  return (
    checks.length === 0 &&
    changes.length <= MEMBER_CHANGES_MAX &&
    changes.every((change) => Array.isArray(partsOf(change).rows)) &&
    sizeOf([commands, changes]) <= MEMBER_BYTES_MAX
  )
}

/**
 * Divides commits into one part per Raft group, so that the parts can be sent concurrently. It returns a single part in
 * two cases where their order could matter:
 * - The Raft group of a table is unknown, so two parts might write the same row.
 * - A queue command in one part depends on a command in another.
 */
export function divideCommits<Item>(
  routes: GroupRoutes,
  items: readonly Item[],
  commitOf: (item: Item) => CommitArguments,
): readonly (readonly Item[])[] {
  if (routes.placementOf(namesIn(items.map(commitOf))) === undefined) return [items]
  const parts = [...Map.groupBy(items, (item) => routes.routeOfChanges(commitOf(item)[2])).values()]
  const commands = parts.flatMap((part, route) =>
    part.flatMap((item) => commitOf(item)[1].map((args) => ({ args, route }))),
  )
  return hasCrossRouteDependency(commands) ? [items] : parts
}

function namesIn(members: readonly CommitArguments[]): string[] {
  return members.flatMap(([, , changes]) => changes.map(([, name]) => name))
}

/**
 * Sends `members` as one commit, and resolves with the result of each. Resolves with null if the group wrote nothing, in
 * which case the caller must send them separately.
 */
export async function commitGroup(
  transport: Pick<Transport, 'call'>,
  backoff: GroupBackoff,
  members: readonly CommitArguments[],
): Promise<CommitResult[] | null> {
  const commands = members.flatMap(([, ownCommands]) => ownCommands)
  const changes = members.flatMap(([, , ownChanges]) => ownChanges)
  const sizes = members.map(([, ownCommands, ownChanges]) => [ownCommands.length, ownChanges.length] as const)
  const assumed = backoff.routes.placementOf(namesIn(members))
  const result = await backoff.outcomeOf(
    transport.call('commit', NO_CHECKS, commands, changes, ...AS_GROUP, sizes, assumed),
  )
  if (result === null) return null
  const [allReplies, allResults] = [[...result.replies], [...(result.results ?? [])]]
  return members.map(([, ownCommands, ownChanges]) => {
    const replies = allReplies.splice(0, ownCommands.length)
    const { length } = ownChanges.filter(hasCommitResult)
    const committed = { kind: 'committed', shardReplies: [], replies } as const
    return length === 0 ? committed : { results: allResults.splice(0, length), ...committed }
  })
}
