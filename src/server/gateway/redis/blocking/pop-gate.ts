/**
 * Keeps a connection's pops from overtaking the blocked clients of this node.
 *
 * Redis serves blocked clients right after a push. Here the wakeup takes a round trip, and a pipelined pop would share the push's
 * log entry. So a pop of a key with blocked clients waits for the connection's earlier writes, and then for those clients.
 * Later commands of the connection wait behind it. Commands on keys without blocked clients pass at once.
 */
import type { ByteString } from '../../../../base/bytes.ts'
import { streamOptionsOf } from '../../../../redis/blocking-request.ts'
import { type DataRequest, internalCommand, type ParsedCommand } from '../../../../redis/data-request.ts'
import { commandKeys } from '../../../../state/keys/command-keys.ts'
import type { Reply, StatusReply } from '../../../../state/keys/reply.ts'
import type { BlockedClients, Contention } from './blocked-clients.ts'

type Respond = (reply: Reply) => void
type Submit = (request: DataRequest, respond: Respond) => void
type Held = {
  readonly request: DataRequest
  readonly respond: Respond
  readonly contentions: readonly Contention[]
}

const LIST_POPS = ['lpop', 'rpop', 'lmpop', 'blpop', 'brpop', 'blmpop']
const MOVES = ['lmove', 'rpoplpush', 'blmove', 'brpoplpush']
const SORTED_SET_POPS = ['zpopmin', 'zpopmax', 'zmpop', 'bzpopmin', 'bzpopmax', 'bzmpop']
const POPPED_TYPES: ReadonlyMap<string, Contention['type']> = new Map([
  ...[...LIST_POPS, ...MOVES].map((name) => [name, 'list'] as const),
  ...SORTED_SET_POPS.map((name) => [name, 'zset'] as const),
  ['xreadgroup', 'stream'],
])
const NO_CONTENTIONS: readonly Contention[] = []

export class PopGate {
  readonly #blocked: BlockedClients
  readonly #submit: Submit
  #held: Held[] = []

  /** `submit` executes requests in the order of the connection. */
  constructor(blocked: BlockedClients, submit: Submit) {
    this.#blocked = blocked
    this.#submit = submit
  }

  get isIdle(): boolean {
    return this.#held.length === 0
  }

  /** `waiterId`: the blocked client that makes this attempt. It yields only to older ones. */
  add(request: DataRequest, respond: Respond, waiterId?: number): void {
    const contentions = this.#blocked.isEmpty ? NO_CONTENTIONS : this.#contentionsOf(request, waiterId)
    if (contentions.length === 0 && this.isIdle) this.#submit(request, respond)
    else if (this.#held.push({ request, respond, contentions }) === 1) void this.#drain()
  }

  async #drain(): Promise<void> {
    for (let next = 0; next < this.#held.length;) {
      const { contentions } = this.#held[next] as Held
      // Release consecutive pops of the same keys together, after a single check.
      let end = next + 1
      while (contentions.length > 0 && isSameContention(this.#held[next] as Held, this.#held[end])) end += 1
      for (const contention of contentions)
        if (this.#blocked.isContended(contention) && (await this.#hasData(contention)))
          await this.#blocked.serve(contention)
      for (const { request, respond } of this.#held.slice(next, end)) this.#submit(request, respond)
      next = end
      // Drop the released entries, or the array would grow on a connection that never drains the gate.
      if (next * 2 > this.#held.length && next < this.#held.length)
        [this.#held, next] = [this.#held.slice(next), 0]
    }
    this.#held = []
  }

  /**
   * Whether the key holds data of the wanted type. The check waits for the connection's earlier writes. If it fails, the pop
   * proceeds and reports its own error.
   */
  async #hasData({ database, key, type }: Contention): Promise<boolean> {
    const reply = await new Promise<Reply>((resolve) =>
      this.#submit(internalCommand(['type', key], database), resolve),
    )
    return (reply as StatusReply).text === type
  }

  #contentionsOf(request: DataRequest, waiterId: number | undefined): readonly Contention[] {
    if (request.kind === 'command') return this.#contentionsOfCommand(request, waiterId)
    const all = request.commands.flatMap((command) => this.#contentionsOfCommand(command, waiterId))
    return [
      ...new Map(all.map((contention) => [`${contention.database}:${contention.key}`, contention])).values(),
    ]
  }

  #contentionsOfCommand(
    { info, args, database = 0 }: ParsedCommand,
    waiterId: number | undefined,
  ): readonly Contention[] {
    const type = POPPED_TYPES.get(info.name)
    if (type === undefined) return NO_CONTENTIONS
    const keys: readonly ByteString[] = MOVES.includes(info.name) ? args.slice(1, 2) : commandKeys(info, args)
    const consumerGroup = type === 'stream' ? (streamOptionsOf(args)?.consumerGroup ?? null) : null
    return keys.flatMap(
      (key) => this.#blocked.contentionFor({ database, key, type, consumerGroup }, waiterId) ?? [],
    )
  }
}

/**
 * Whether `first` and `next` are single pops that yield to exactly the same blocked clients. One check covers both, because
 * a pop never adds data to its own keys.
 */
function isSameContention(first: Held, next: Held | undefined): boolean {
  if (first.request.kind !== 'command' || next?.request.kind !== 'command') return false
  const [left, right] = [first.request, next.request]
  return (
    !MOVES.includes(left.info.name) &&
    left.database === right.database &&
    left.args.length === right.args.length &&
    left.args.every((argument, at) => argument === right.args[at])
  )
}
