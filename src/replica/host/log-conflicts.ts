/**
 * Filters out Raft messages that reveal a rolled-back disk (raft/conflicts.ts) before they reach the Raft core, and reports
 * when it is this node's data that must be replaced (docs/internals/design/stale-directories.md).
 */
import type { GroupId } from '../../base/ids.ts'
import { readGroupId } from '../../base/read-group-id.ts'
import { unreachable } from '../../base/unreachable.ts'
import type { Logger } from '../../env/logger.ts'
import type { Message } from '../../raft/message.ts'
import type { Conflict } from '../../raft/raft.ts'
import type { AnyGroup } from '../group/group-factory.ts'
import { RequestKind } from '../transport/request-kinds.ts'
import type { Transport } from '../transport/transport.ts'

/** `rollback`: the data is an old copy. `contradiction`: it has committed entries that the cluster has lost. */
export const STALE_CAUSES = ['rollback', 'contradiction'] as const
export type StaleCause = (typeof STALE_CAUSES)[number]
export type OnStaleData = (cause: StaleCause, reason: string) => void

type ConflictWorld = { readonly transport: Transport; readonly logger: Logger }

export class LogConflicts {
  readonly #world: ConflictWorld
  readonly #onStaleData: OnStaleData
  /**
   * The last term in which each group logged a conflict. Each conflict is logged once per term, although the sender repeats
   * it with every heartbeat.
   */
  readonly #loggedTerms = new Map<GroupId, number>()
  #isStale = false

  constructor(world: ConflictWorld, groups: ReadonlyMap<GroupId, AnyGroup>, onStaleData: OnStaleData) {
    this.#world = world
    this.#onStaleData = onStaleData
    world.transport.handle(RequestKind.followerAhead, (from, body, respond) => {
      const [raft, term, lastIndex] = [groups.get(readGroupId(body))?.raft, body.varint(), body.varint()]
      respond(() => {})
      if (raft?.leader !== from || from === null || raft.term !== term || raft.commit <= lastIndex) return
      this.#report(
        'contradiction',
        `this node committed entries up to ${raft.commit} in a group whose leader has only ${lastIndex}`,
      )
    })
  }

  /**
   * Returns false if the message must be dropped. A node with stale data must not vote, acknowledge entries or serve reads
   * in any group.
   */
  admits(group: AnyGroup, message: Message): boolean {
    if (this.#isStale) return false
    const conflict = group.isRunning ? group.raft.findConflict(message) : null
    if (conflict !== null) this.#resolve(group, message, conflict)
    return conflict === null
  }

  #resolve(group: AnyGroup, message: Message, conflict: Conflict): void {
    const { id, raft } = group
    switch (conflict.kind) {
      case 'lostEntries':
        return this.#report(
          'rollback',
          `this node acknowledged entry ${conflict.index} of group ${id}, but its WAL ends at ${raft.lastIndex}`,
        )
      case 'contradicted':
        return this.#report(
          'contradiction',
          `the leader of group ${id} has an entry at index ${conflict.index} that differs from the one that this node committed`,
        )
      case 'followerAhead':
        this.#log(id, message, 'a follower has committed entries that this leader lacks')
        return this.#notifyFollower(group, message)
      case 'secondLeader':
        this.#log(id, message, 'two replicas lead the same term')
        raft.resign()
        return group.schedule()
      case 'unknownRound':
        return this.#log(id, message, 'a follower answered a heartbeat that this leader did not send')
      default:
        return unreachable(conflict)
    }
  }

  /**
   * Tells a follower that its log is ahead of the leader's. A lost request needs no retry timer: the follower acknowledges
   * again after each heartbeat, which triggers another request.
   */
  #notifyFollower({ id, raft }: AnyGroup, { from }: Message): void {
    this.#world.transport.request(
      RequestKind.followerAhead,
      from,
      (writer) => {
        writer.varint(id)
        writer.varint(raft.term)
        writer.varint(raft.lastIndex)
      },
      () => {},
    )
  }

  #log(group: GroupId, { from, term }: Message, problem: string): void {
    if (this.#loggedTerms.get(group) === term) return
    this.#loggedTerms.set(group, term)
    this.#world.logger.error(`${problem}; a node runs on an old copy of its data directory`, {
      group,
      term,
      peer: from,
    })
  }

  #report(cause: StaleCause, reason: string): void {
    this.#isStale = true
    this.#onStaleData(cause, reason)
  }
}
