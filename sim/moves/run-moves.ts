/**
 * One seed that only moves slots: dozens of moves of the same few slots, under the faults of move-world.ts.
 * In a full cluster a step rarely arrives after its move has ended; here that happens constantly.
 *
 * After every event, no slot may be served by two groups, and client appends take effect once. After the
 * faults every move must end, and each group must hold exactly the slots that the catalog assigns to it, and
 * their keys.
 */
import assert from 'node:assert/strict'
import { SLOT_COUNT } from '../../src/base/ids.ts'
import { sleep } from '../../src/env/clock.ts'
import { cancelMove, moveSlots } from '../../src/state/cluster/placement.ts'
import type { ClientCommand } from '../../src/state/keys/command.ts'
import { SESSION_ID_BYTES } from '../../src/state/keys/record-keys.ts'
import type { Reply } from '../../src/state/keys/reply.ts'
import { slotOf } from '../../src/state/keys/slot.ts'
import { isOutOfScope, OF_SLOTS } from '../../src/state/keys/slots/out-of-scope.ts'
import { formatSlots, servedSlots } from '../../src/state/keys/slots/scope.ts'
import { SerialOracle } from '../checkers/serial-oracle.ts'
import { checkNoStrayRecords } from '../checkers/stray-records.ts'
import { driveUntilSettled } from '../world/drive.ts'
import { createSimRandom, type SimRandom } from '../world/random.ts'
import { createScheduler, type Scheduler } from '../world/scheduler.ts'
import { failOnUnhandledRejection } from '../world/unhandled-rejection.ts'
import { DELAY_MS_MAX, MoveWorld, NO_FAULTS } from './move-world.ts'

export type MovesResult = {
  readonly done: number
  readonly givenUp: number
  readonly acknowledged: number
  readonly traceHash: string
}

const FAULTS_MS = 10_000
/**
 * How long the run continues after the faults end: long enough for the last delayed command to arrive, the last frozen node
 * to resume, and the moves to finish.
 */
const HEALING_MS = 2 * DELAY_MS_MAX + 3_000
const RUN_MS_MAX = 60_000
/** The hash tags of the keys. Each tag has one client. */
const TAGS = ['a', 'b', 'c']
const KEYS_PER_TAG = 6
const CLIENT_PAUSE_MS_MAX = 200
const OPERATOR_PAUSE_MS_MAX = 200
const CLEARING_PAUSE_MS_MAX = 40
const READ_SHARE = 0.2
const RETRYABLE_REASONS = /does not answer|another node leads|it was cancelled|rejected move/

/** Throws if an invariant is violated. */
export function runMoves(seed: number): Promise<MovesResult> {
  const scheduler = createScheduler()
  return failOnUnhandledRejection(scheduler, () => new MovesRun(scheduler, createSimRandom(seed)).run())
}

class MovesRun {
  readonly #scheduler: Scheduler
  readonly #random: SimRandom
  readonly #world: MoveWorld
  /** The exactly-once checker of each key. */
  readonly #oracles = new Map<string, SerialOracle>()
  #isEnding = false

  constructor(scheduler: Scheduler, random: SimRandom) {
    this.#scheduler = scheduler
    this.#random = random
    this.#world = new MoveWorld(scheduler, random.fork('world'), random.between(2, 3))
  }

  async run(): Promise<MovesResult> {
    const world = this.#world
    const share = (max: number): number => this.#random.pick([0, max / 5, max])
    await driveUntilSettled(this.#scheduler, () => world.start())
    world.faults = {
      loss: share(0.03),
      repeat: share(0.5),
      delay: share(0.1),
      election: share(0.2),
      freeze: share(0.03),
    }
    const clients = Promise.all(TAGS.map((tag) => this.#useKeys(tag)))
    void this.#operate(this.#random.pick([0.05, 0.5]))
    void this.#clearSlots()
    await this.#watch(FAULTS_MS)
    world.faults = NO_FAULTS
    this.#isEnding = true
    await this.#watch(HEALING_MS)
    this.#checkAttempts()
    this.#checkSlots()
    await driveUntilSettled(this.#scheduler, () => clients.then(() => this.#checkKeys()))
    const done = world.catalog.configuration - 1
    const acknowledged = [...this.#oracles.values()].reduce((sum, oracle) => sum + oracle.acknowledged, 0)
    return {
      done,
      givenUp: world.catalog.nextMove - 1 - done,
      acknowledged,
      traceHash: this.#scheduler.traceHash(),
    }
  }

  /** Moves ranges around the clients' slots, so that successive moves overlap in every way. */
  async #operate(cancelShare: number): Promise<void> {
    const [world, random] = [this.#world, this.#random]
    while (!this.#isEnding) {
      const { catalog } = world
      const slot = slotOf(random.pick(TAGS))
      const decision =
        catalog.moves.length > 0 && random.chance(cancelShare)
          ? cancelMove(catalog, random.pick(catalog.moves).number)
          : moveSlots(catalog, slot - random.below(2), slot + random.below(2), random.pick(world.groups))
      if ('catalog' in decision) world.catalog = decision.catalog
      await this.#pause(OPERATOR_PAUSE_MS_MAX)
    }
  }

  /** Deletes the keys of slots that have moved away, as leaders do in the background, until the run ends. */
  async #clearSlots(): Promise<void> {
    const world = this.#world
    for (;;) {
      for (const group of world.groups) {
        if (world.scopeOf(group).ranges.some(({ state }) => state === 'leaving'))
          void world.ask(group, { kind: 'clearSlots', limit: this.#random.between(1, 10) })
      }
      await this.#pause(CLEARING_PAUSE_MS_MAX)
    }
  }

  async #useKeys(tag: string): Promise<void> {
    const opened = { id: tag.padEnd(SESSION_ID_BYTES), startedMs: this.#world.clock.wallMs() }
    for (let sequence = 1; !this.#isEnding; sequence++) {
      const key = `{${tag}}${this.#random.below(KEYS_PER_TAG)}`
      const oracle = this.#oracles.get(key) ?? new SerialOracle(key, true)
      this.#oracles.set(key, oracle)
      const { serial, text } = oracle.next()
      const length = await this.#retryUntilDone(['append', key, text], {
        ...opened,
        sequence,
        lowestUnacknowledged: sequence,
      })
      assert(typeof length === 'number', `${key}: an append returned ${JSON.stringify(length)}`)
      oracle.completed(serial, { kind: 'acknowledged', length })
      if (this.#random.chance(READ_SHARE)) await this.#read(oracle)
      await this.#pause(CLIENT_PAUSE_MS_MAX)
    }
  }

  async #read(oracle: SerialOracle): Promise<void> {
    const value = (await this.#retryUntilDone(['get', oracle.name], null)) ?? ''
    assert(typeof value === 'string', `${oracle.name}: a read returned ${JSON.stringify(value)}`)
    oracle.read(value)
  }

  /** Tries random groups until one accepts the command, which exposes any group that wrongly serves the slot. */
  async #retryUntilDone(args: ClientCommand['args'], session: ClientCommand['session']): Promise<Reply> {
    for (;;) {
      if (this.#scheduler.nowMs > RUN_MS_MAX) assert.fail(`no group answers ${args.join(' ')}`)
      const reply = await this.#world.ask(this.#random.pick(this.#world.groups), {
        kind: 'client',
        args,
        session,
      })
      if (reply !== undefined && !isOutOfScope(reply)) return reply
      await this.#pause(CLIENT_PAUSE_MS_MAX / 4)
    }
  }

  #pause(maxMs: number): Promise<void> {
    return sleep(this.#world.clock, this.#random.next() * maxMs)
  }

  async #watch(forMs: number): Promise<void> {
    const world = this.#world
    const until = (): boolean => {
      const scopes = world.groups.map((group) => world.scopeOf(group))
      // Checking the first slot of each range suffices: if two ranges overlap, one begins within the other.
      for (const { ranges } of scopes)
        for (const { first } of ranges) {
          const servers = scopes.reduce((count, { serves }) => count + (serves[first] as number), 0)
          if (servers > 1) assert.fail(`slot ${first} is served by ${servers} groups`)
        }
      return false
    }
    await this.#scheduler.run({ until, untilMs: this.#scheduler.nowMs + forMs })
  }

  /**
   * Checks the logged errors of failed move attempts. A move is retried after any error, so a bug could otherwise go
   * unnoticed.
   */
  #checkAttempts(): void {
    for (const { fields } of this.#world.log.lines) {
      const { error } = fields
      if (error instanceof Error && !RETRYABLE_REASONS.test(error.message)) throw error
    }
  }

  #checkSlots(): void {
    const { catalog, log } = this.#world
    assert(
      catalog.moves.length === 0,
      `move ${catalog.moves[0]?.number} does not finish\n${log.timeline(20)}`,
    )
    let served = 0
    for (const { group, slots } of catalog.groups) {
      const scope = this.#world.scopeOf(group)
      for (const { first, last, state } of scope.ranges) {
        assert(state === 'serving', `group ${group} still has slots ${first}-${last} ${state}`)
        served += last - first + 1
      }
      assert.equal(
        servedSlots(scope),
        formatSlots(slots),
        `the slots that group ${group} serves differ from the catalog`,
      )
    }
    assert.equal(served, SLOT_COUNT, `${served} slots are served`)
  }

  async #checkKeys(): Promise<void> {
    for (const oracle of this.#oracles.values()) await this.#read(oracle)
    for (const group of this.#world.groups) {
      const scope = this.#world.scopeOf(group)
      checkNoStrayRecords(group, scope, await this.#world.recordsOf(group))
      const keys = [...this.#oracles.keys()].filter((key) => scope.serves[slotOf(key)] === 1)
      const counted = await this.#retryUntilDone([OF_SLOTS, servedSlots(scope), 'dbsize'], null)
      assert.equal(
        counted,
        keys.length,
        `group ${group} has ${keys.length} keys and counts ${JSON.stringify(counted)}`,
      )
    }
  }
}
