/**
 * Optimistic updates of a hash whose other field keeps expiring. One handle pipelines `revision` and `getFields` while another
 * increments the hash's counter. If the check of that revision passes, the counter must still have the value that was read.
 */
import assert from 'node:assert/strict'
import type { Database } from '../../src/api/api.ts'
import { sleep } from '../../src/env/clock.ts'
import { Application, failureOf, type LibraryWorkload, type LibraryWorld } from './application.ts'

const KEY = '{revisions}hash'
const PAUSE_MS_MAX = 200
const TTL_MS_MAX = 5
const RACE_MS_MAX = 12

export class Revisions implements LibraryWorkload {
  readonly #updater: Application
  readonly #rival: Application
  readonly #done: Promise<void>
  #commits = 0

  constructor(world: LibraryWorld) {
    world.onKey(KEY)
    this.#updater = new Application(world, 'revision-updater')
    this.#rival = new Application(world, 'revision-rival')
    this.#done = this.#updater.repeat(PAUSE_MS_MAX, (db) => this.#race(db).catch(failureOf))
  }

  async verify(): Promise<number> {
    await this.#done
    await Promise.all([this.#updater.close(), this.#rival.close()])
    return this.#commits
  }

  async #race(db: Database): Promise<void> {
    const { clock, random } = this.#updater
    const { keys } = await this.#rival.db
    await keys.transaction([
      ['hset', KEY, 'expiring', ''],
      ['hpexpire', KEY, random.between(1, TTL_MS_MAX), 'fields', 1, 'expiring'],
    ])
    const soon = (call: () => Promise<unknown>): Promise<unknown> =>
      sleep(clock, random.next() * RACE_MS_MAX)
        .then(call)
        .catch(failureOf)
    await Promise.all([soon(() => this.#update(db)), soon(() => keys.command('hincrby', KEY, 'count', 1))])
  }

  async #update(db: Database): Promise<void> {
    const [revision, { count = '0' }] = await Promise.all([db.keys.revision(KEY), db.keys.getFields(KEY)])
    const result = await db.atomic().check(KEY, revision).command('hincrby', KEY, 'count', 1).commit()
    if (!result.ok) return
    const found = Number(result.replies[0]) - 1
    assert(found === Number(count), `a check passed although the counter changed from ${count} to ${found}`)
    this.#commits += 1
  }
}
