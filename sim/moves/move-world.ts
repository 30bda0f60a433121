/**
 * Nodes that drive slot moves with the product's move service, between groups with idealised consensus.
 *
 * Failure model: a command may be lost, or applied any number of times, in any order and seconds late, and
 * its reply may be lost. A node's catalog and replicas may lag by seconds, and the node may stall at any
 * moment.
 */
import assert from 'node:assert/strict'
import { type GroupId, makeGroupId } from '../../src/base/ids.ts'
import { MoveService } from '../../src/server/placement/moves/move-service.ts'
import type { OperationResponder } from '../../src/server/routing/operation.ts'
import { type Catalog, shareSlots } from '../../src/state/cluster/catalog.ts'
import { endMove } from '../../src/state/cluster/placement.ts'
import type { KvCommand } from '../../src/state/keys/command.ts'
import type { Reply } from '../../src/state/keys/reply.ts'
import { outOfScope } from '../../src/state/keys/slots/out-of-scope.ts'
import { bootstrapScope, type Scope, scopeOf } from '../../src/state/keys/slots/scope.ts'
import { slowEngineStore } from '../cluster/slow-engine.ts'
import { createMemoryEngineStore } from '../disk/memory-engine.ts'
import { createSimClock, type SimClock } from '../world/clock.ts'
import { createSimLog, type SimLog } from '../world/logger.ts'
import type { SimRandom } from '../world/random.ts'
import type { Scheduler } from '../world/scheduler.ts'
import { IdealGroup, IdealReplica } from './ideal-group.ts'

/** The probability of each fault. */
export type MoveFaults = {
  readonly loss: number
  readonly repeat: number
  readonly delay: number
  /** `election` and `freeze` are drawn for each node every `NODE_TICK_MS`. */
  readonly election: number
  readonly freeze: number
}

export const NO_FAULTS: MoveFaults = { loss: 0, repeat: 0, delay: 0, election: 0, freeze: 0 }

const NODES = 3
const LATENCY_MS_MAX = 5
export const DELAY_MS_MAX = 2_000
const TIMEOUT_MS = 150
const NODE_TICK_MS = 50

/** `newest` belongs to no node and never lags. It serves the clients and the checks. */
type KeyGroup = { readonly log: IdealGroup; readonly newest: IdealReplica; readonly initialScope: Scope }
type Node = { readonly clock: SimClock; readonly replicas: Map<GroupId, IdealReplica>; catalog: Catalog }

export class MoveWorld {
  readonly clock: SimClock
  readonly log: SimLog
  readonly groups: readonly GroupId[]
  /** The catalog as the control group has committed it. */
  catalog: Catalog
  faults = NO_FAULTS
  readonly #scheduler: Scheduler
  readonly #random: SimRandom
  readonly #groups = new Map<GroupId, KeyGroup>()

  constructor(scheduler: Scheduler, random: SimRandom, groups: number) {
    this.#scheduler = scheduler
    this.#random = random
    this.clock = createSimClock(scheduler)
    this.log = createSimLog(scheduler)
    this.groups = Array.from({ length: groups }, (_, at) => makeGroupId(at + 1))
    const emptyCatalog = {
      clusterId: 'moves',
      replicationFactor: NODES,
      nextReplicaId: 1,
      nodes: [],
      displacedTokens: [],
    }
    const placement = { groups: shareSlots(this.groups, []), configuration: 1, moves: [], nextMove: 1 }
    this.catalog = { ...emptyCatalog, ...placement, nextGroup: groups + 1 }
  }

  async start(): Promise<void> {
    const engines = createMemoryEngineStore({ random: this.#random })
    for (const { group, slots } of this.catalog.groups) {
      const log = new IdealGroup()
      const newest = new IdealReplica(log, await engines.open(`group-${group}`), this.clock)
      this.#groups.set(group, { log, newest, initialScope: bootstrapScope(slots) })
    }
    for (let number = 1; number <= NODES; number++) {
      const node: Node = {
        clock: createSimClock(this.#scheduler),
        replicas: new Map(),
        catalog: this.catalog,
      }
      const slow = slowEngineStore(engines, node.clock, () => this.#random.next())
      for (const [group, { log }] of this.#groups) {
        const replica = new IdealReplica(log, await slow.open(`n${number}-group-${group}`), node.clock)
        node.replicas.set(group, replica)
        if (this.#random.below(number) === 0) log.elect(replica)
      }
      this.#serve(`n${number}`, node)
      this.#tickNode(node)
    }
  }

  /** The group's scope (its slot ranges and their states) as the group itself stores it. */
  scopeOf(group: GroupId): Scope {
    const { newest, initialScope } = this.#groupOf(group)
    return scopeOf(newest.store.scope) ?? initialScope
  }

  recordsOf(group: GroupId): ReturnType<IdealReplica['records']> {
    return this.#groupOf(group).newest.records()
  }

  /** Sends a command as a client. Resolves to undefined if the outcome is unknown. */
  ask(group: GroupId, command: KvCommand): Promise<Reply | undefined> {
    const { newest, initialScope } = this.#groupOf(group)
    // Check the scope here for a group that has never moved a slot. Such a group does not check it itself, because gateways never
    // send it other groups' keys.
    const refusal = newest.store.scope === '' ? outOfScope(initialScope, command) : null
    if (refusal !== null) return Promise.resolve(refusal)
    return new Promise((reply) =>
      this.#call<Reply>(this.clock, { reply, fail: () => reply(undefined) }, (answer) =>
        this.#commit(group, newest, command, answer),
      ),
    )
  }

  #serve(name: string, node: Node): MoveService {
    const { clock, replicas } = node
    return new MoveService({
      isReachable: () => false,
      clock,
      logger: this.log.logger(name),
      catalog: () => node.catalog,
      groupHere: (group) => replicas.get(group) ?? null,
      keys: {
        submit: ({ group, command }, responder) =>
          this.#call(clock, responder, (answer) => {
            const replica = replicas.get(group) as IdealReplica
            this.#commit(group, replica, command, answer)
            this.#send(clock, () => replica.catchUp())
          }),
      },
      cluster: {
        submit: ({ command }, responder) =>
          this.#call(clock, responder, (answer) => {
            assert(command.kind === 'endMove')
            this.catalog = endMove(this.catalog, command.move, command.isDone)
            answer({ kind: 'catalog', catalog: this.catalog })
          }),
      },
    })
  }

  /**
   * On each tick, either elects one of the node's replicas, lets one catch up, or refreshes the node's catalog. It may also
   * freeze the node.
   */
  #tickNode(node: Node): void {
    const random = this.#random
    const [group, replica] = random.pick([...node.replicas])
    if (random.chance(this.faults.election)) this.#groupOf(group).log.elect(replica)
    else if (random.chance(0.5)) replica.catchUp()
    else node.catalog = this.catalog
    node.clock.setTimer(NODE_TICK_MS + this.#latencyMs(), () => this.#tickNode(node))
    if (!random.chance(this.faults.freeze)) return
    node.clock.freeze()
    this.clock.setTimer(random.next() * DELAY_MS_MAX, () => node.clock.thaw())
  }

  #commit(group: GroupId, replica: IdealReplica, command: KvCommand, answer: (reply: Reply) => void): void {
    replica.commit(command, answer)
    this.#groupOf(group).newest.catchUp()
  }

  /** `execute` runs any number of times. The responder gets the first reply that arrives in time, or a failure. */
  #call<Answer>(
    clock: SimClock,
    responder: OperationResponder<Answer>,
    execute: (answer: (reply: Answer) => void) => void,
  ): void {
    let isOpen = true
    const once = (respond: () => void) => (): void => {
      if (isOpen) respond()
      isOpen = false
    }
    clock.setTimer(
      TIMEOUT_MS,
      once(() => responder.fail({ kind: 'unknown' })),
    )
    const arrive = (): void =>
      execute((reply) =>
        this.#send(
          clock,
          once(() => responder.reply(reply)),
        ),
      )
    this.#send(this.clock, arrive)
    while (this.#random.chance(this.faults.repeat)) this.clock.setTimer(this.#delayMs(), arrive)
  }

  #send(to: SimClock, arrive: () => void): void {
    if (!this.#random.chance(this.faults.loss)) to.setTimer(this.#latencyMs(), arrive)
  }

  #latencyMs(): number {
    return this.#random.chance(this.faults.delay) ? this.#delayMs() : this.#random.next() * LATENCY_MS_MAX
  }

  /** Log-uniform, so that a delay is equally likely to outlast the next step, the next attempt or the next move. */
  #delayMs(): number {
    return DELAY_MS_MAX ** this.#random.next()
  }

  #groupOf(group: GroupId): KeyGroup {
    const found = this.#groups.get(group)
    assert(found !== undefined)
    return found
  }
}
