/**
 * Handles append to one list and read it in bursts, without waiting for their earlier calls (checkers/call-order-oracle.ts).
 * Each handle uses its own subset of the calls.
 */
import assert from 'node:assert/strict'
import type { Database } from '../../src/api/api.ts'
import { sleep } from '../../src/env/clock.ts'
import { LONG_READ_RECORDS } from '../../src/state/keys/whole-range.ts'
import { type CallKind, CallOrderOracle } from '../checkers/call-order-oracle.ts'
import { Application, failureOf, type LibraryWorkload, type LibraryWorld } from './application.ts'

const KEY = '{pipelines}list'
const HANDLES = 4
const PAUSE_MS_MAX = 200
/** A handle whose calls stall starts another burst within this time. */
const STALLED_PAUSE_MS_MAX = 6_000

type Method = 'rpush' | 'transaction' | 'commit' | 'llen' | 'lrange'
const MIXES: readonly (readonly Method[])[] = [
  ['rpush'],
  ['rpush', 'transaction'],
  ['rpush', 'commit', 'commit', 'commit', 'commit', 'llen'],
  ['lrange', 'llen', 'llen', 'llen'],
  ['rpush', 'rpush', 'transaction', 'commit', 'llen', 'llen', 'lrange'],
]

export class Pipelines implements LibraryWorkload {
  readonly #oracle = new CallOrderOracle()
  readonly #world: LibraryWorld
  readonly #auditor: Application
  readonly #done: Promise<unknown>

  constructor(world: LibraryWorld) {
    world.onKey(KEY)
    this.#world = world
    this.#auditor = new Application(world, 'pipeline-auditor')
    const handles = Array.from({ length: HANDLES }, (_, at) => new Application(world, `pipeline-${at}`))
    this.#done = Promise.all([this.#fill(), ...handles.map((handle) => this.#run(handle))])
  }

  async verify(): Promise<number> {
    await this.#done
    const list = await this.#auditor.readList(KEY)
    await this.#auditor.close()
    return this.#oracle.checkFinal(list)
  }

  /** Makes the list so long that a node reads it over several event loop iterations. */
  async #fill(): Promise<void> {
    const { db, random } = this.#auditor
    if (!this.#world.hasLargeReplies) return
    const elements = Array<string>(LONG_READ_RECORDS).fill('x'.repeat(random.pick([1, 40])))
    await (await db).keys.command('rpush', KEY, ...elements).catch(failureOf)
  }

  async #run(application: Application): Promise<void> {
    const { random, clock } = application
    const [methods, burstMax] = [random.pick(MIXES), random.pick([1, 4, 8])]
    const bursts: Promise<unknown>[] = []
    await application.repeat(PAUSE_MS_MAX, async (db) => {
      // Start near a common instant, so that the bursts of different handles overlap even at a low rate.
      const periodMs = (PAUSE_MS_MAX * this.#world.pace) / 2
      await sleep(clock, periodMs - (clock.monotonicMs() % periodMs) + 3 * random.next())
      const length = random.between(1, burstMax)
      const burst = Promise.all(
        Array.from({ length }, () => this.#call(application, db, random.pick(methods))),
      )
      bursts.push(burst)
      await Promise.race([burst, sleep(clock, random.next() * STALLED_PAUSE_MS_MAX)])
    })
    await application.close()
    await Promise.all(bursts)
  }

  async #call({ name }: Application, db: Database, method: Method): Promise<void> {
    const kind: CallKind = method === 'llen' || method === 'lrange' ? 'read' : 'write'
    const call = this.#oracle.begin(name, kind, method)
    this.#oracle.end(call, await this.#send(db, method, call.name).then(Number, failureOf))
  }

  /** Resolves with the list's length. */
  async #send(db: Database, method: Method, element: string): Promise<unknown> {
    switch (method) {
      case 'rpush':
        return db.keys.command('rpush', KEY, element)
      case 'transaction': {
        const [reply] = await db.keys.transaction([['rpush', KEY, element]])
        if (reply instanceof Error) throw reply
        return reply
      }
      case 'commit': {
        const result = await db.atomic().command('rpush', KEY, element).commit()
        assert(result.ok, 'a commit without checks failed a check')
        return result.replies[0]
      }
      case 'llen':
        return db.keys.command('llen', KEY)
      case 'lrange':
        return this.#oracle.checkRead((await db.keys.command('lrange', KEY, 0, -1)) as string[])
    }
  }
}
