/** Calls of one `connect()` handle across the restarts of an upgrade. None may fail, and each must apply exactly once. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { connect, Database } from '../../../src/index.ts'
import { type UpgradeNode, until } from './upgrade-cluster.ts'

const ROUNDS_PER_STEP = 3
const PAUSE_MS = 50

export class LibraryLoad {
  readonly #done: Promise<void>
  #rounds = 0
  #isStopped = false

  constructor(connectTo: typeof connect, name: string, nodes: readonly UpgradeNode[]) {
    const hosts = nodes.map(({ ports }) => `127.0.0.1:${ports.redis}`).join()
    this.#done = connectTo(`holdfast://${hosts}`, { deadlineMs: 120_000 }).then(async (connected) => {
      await using db = connected
      await this.#run(db, name)
    })
  }

  async progress(): Promise<void> {
    const rounds = this.#rounds + ROUNDS_PER_STEP
    await Promise.race([
      this.#done,
      until('library calls succeed', () => this.#isStopped || this.#rounds >= rounds),
    ])
  }

  stop(): Promise<void> {
    this.#isStopped = true
    return this.#done
  }

  async #run(db: Database, name: string): Promise<void> {
    const rows = await db.tables.create(name, { dimension: 2, metric: 'L2', hashTag: name })
    const [counter, jobs] = [`{${name}}:counter`, `{${name}}:jobs`]
    while (!this.#isStopped) {
      const id = this.#rounds + 1
      const pipelined = [db.keys.increment(counter), db.keys.increment(counter), db.keys.get(counter)]
      assert.deepEqual(await Promise.all(pipelined), [2 * id - 1, 2 * id, String(2 * id)])
      const commit = db
        .atomic()
        .check(counter, await db.keys.revision(counter))
        .upsertRows(rows, [{ id, vector: [id, 1] }])
        .command('RPUSH', jobs, id)
      assert.deepEqual(await Promise.all([db.keys.command('BLPOP', jobs, 0), commit.commit()]), [
        [jobs, String(id)],
        { ok: true, replies: [1] },
      ])
      assert.deepEqual([(await rows.search([id, 1]))[0]?.id, await rows.count()], [id, id])
      this.#rounds = id
      await sleep(PAUSE_MS)
    }
  }
}
