/**
 * Sends the transactions that end while a commit is in flight as one request (docs/internals/design/transactions.md#group-commit).
 *
 * Failure model: if the node declines a group or writes nothing because of an error, its members are sent separately.
 */
import type { Operations } from '../../api/operations/table.ts'
import { sizeOf } from '../../api/operations/value-size.ts'
import { GroupBackoff, nullIfUnwritten } from '../commit-groups.ts'
import type { Transport } from '../transport.ts'

type Arguments = Parameters<Operations['transact']>
type Result = Awaited<ReturnType<Operations['transact']>>
type Member = { readonly args: Arguments; readonly resolve: (result: Promise<Result>) => void }

/** These keep a group within 2 MiB, and within the statements of one transaction. */
const MEMBERS_MAX = 32
const MEMBER_STATEMENTS_MAX = 128
const MEMBER_BYTES_MAX = 64 * 1024
/** The longest that a commit in flight delays the next group. It may be waiting for a reservation or a leader. */
const HOLD_MS_MAX = 50
const COMMITTED = { kind: 'committed', shardReplies: [], replies: [] } as const
export const STALE: Result = { isStale: true, ...COMMITTED }

export class TransactionGroups {
  readonly #transport: Transport
  readonly #backoff = new GroupBackoff()
  readonly #held: Member[] = []
  #inFlight: Promise<unknown> | null = null

  constructor(transport: Transport) {
    this.#transport = transport
  }

  commit(...args: Arguments): Promise<Result> {
    if (!canJoin(args) || this.#backoff.skips()) return this.#transport.call('transact', ...args)
    return new Promise((resolve) => {
      this.#held.push({ args, resolve })
      if (this.#inFlight === null || this.#held.length === MEMBERS_MAX) this.#sendHeld()
    })
  }

  #sendHeld(): void {
    this.#inFlight = null
    if (this.#held.length === 0) return
    const sent = this.#send(this.#held.splice(0))
    const release = (): void => {
      timer.cancel()
      if (this.#inFlight === sent) this.#sendHeld()
    }
    const timer = this.#transport.env.clock.setTimer(HOLD_MS_MAX, release)
    this.#inFlight = sent
    void sent.then(release, release)
  }

  #send(members: readonly Member[]): Promise<unknown> {
    const alone = (args: Arguments): Promise<Result> => this.#transport.call('transact', ...args)
    const [first] = members as [Member]
    if (members.length === 1) {
      const result = alone(first.args)
      first.resolve(result)
      return result
    }
    const outcome = this.#staleMembers(members)
    for (const [at, { args, resolve }] of members.entries())
      resolve(
        outcome.then((stale) => (stale === null ? alone(args) : stale.includes(at) ? STALE : COMMITTED)),
      )
    return outcome
  }

  /** Null if nothing was written. */
  async #staleMembers(members: readonly Member[]): Promise<readonly number[] | null> {
    const sent = members.map(({ args: [, commands, statements] }) => [commands, statements] as const)
    const result = await this.#transport.call('transactGroup', sent).catch(nullIfUnwritten)
    const stale = result?.kind === 'committed' && !result.isStale ? (result.staleMembers ?? []) : null
    this.#backoff.record(stale !== null)
    return stale
  }
}

/** A check of a key sees the state before the log entry, so it would miss the writes of the earlier members. */
function canJoin([checks, commands, statements, { isAborted, priority }]: Arguments): boolean {
  return (
    checks.length === 0 &&
    isAborted !== true &&
    priority === undefined &&
    statements.length > 0 &&
    statements.length <= MEMBER_STATEMENTS_MAX &&
    sizeOf([commands, statements]) <= MEMBER_BYTES_MAX
  )
}
