/**
 * The applications of both releases during an upgrade or a rollback. Each runs while some node has its release, with a handle
 * that lists all nodes. No call may fail, and each must apply exactly once.
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import * as current from '../../../src/index.ts'
import { importFromRelease, type PreviousRelease } from '../../../tools/previous-release.ts'
import { type Release, type UpgradeNode, until } from './upgrade-cluster.ts'

type Library = Pick<typeof current, 'connect' | 'increment'>

const ROUNDS_PER_STEP = 3
const PAUSE_MS = 50
const TOTALS = { schema: { n: 'integer' } } as const

/** `credentials` is the part of the URL before the hosts. */
export function urlOf(nodes: readonly UpgradeNode[], credentials = ''): string {
  return `holdfast://${credentials}${nodes.map(({ ports }) => `127.0.0.1:${ports.redis}`).join()}`
}

export class LibraryLoads {
  /** The longest round of any application. A round has about ten calls. */
  longestRoundMs = 0
  readonly #url: string
  readonly #previous: PreviousRelease
  readonly #releases = new Map<UpgradeNode, Release>()
  readonly #running = new Map<Release, { readonly done: Promise<void>; readonly state: LoadState }>()
  #started = 0
  /** The acknowledged increments of the row for which all applications contend. */
  #total = 0

  /** The nodes run the previous release. */
  constructor(nodes: readonly UpgradeNode[], credentials = '') {
    this.#url = urlOf(nodes, credentials)
    this.#previous = nodes[0]?.previous ?? assert.fail('there is no node')
    for (const node of nodes) this.#releases.set(node, 'previous')
    this.#start('previous')
  }

  /** Runs `restart`, which moves the node to `release`. An application stops before its last node, and starts after its first. */
  async move(node: UpgradeNode, release: Release, restart: () => Promise<void>): Promise<void> {
    this.#releases.set(node, release)
    for (const other of this.#running.keys())
      if (![...this.#releases.values()].includes(other)) await this.#stop(other)
    await restart()
    if (!this.#running.has(release)) this.#start(release)
  }

  async progress(): Promise<void> {
    await Promise.all(
      Array.from(this.#running.values(), ({ done, state }) => {
        const rounds = state.rounds + ROUNDS_PER_STEP
        return Promise.race([
          done,
          until('library calls succeed', () => state.isStopped || state.rounds >= rounds),
        ])
      }),
    )
  }

  async stop(): Promise<void> {
    await Promise.all(Array.from(this.#running.keys(), (release) => this.#stop(release)))
  }

  /** Checks that the applications have lost none of each other's increments. They must have stopped. */
  async verify(url: string = this.#url): Promise<void> {
    const { connect } = await this.#libraryOf(
      [...this.#releases.values()].includes('current') ? 'current' : 'previous',
    )
    await using db = await connect(url)
    assert.deepEqual(await db.tables.get('totals', TOTALS).get([1]), [{ id: 1, n: this.#total }])
  }

  async #libraryOf(release: Release): Promise<Library> {
    return release === 'current'
      ? current
      : ((await importFromRelease(this.#previous, 'src/index.ts')) as Library)
  }

  #start(release: Release): void {
    const state = { rounds: 0, isStopped: false }
    this.#running.set(release, { state, done: this.#run(release, `load_${++this.#started}`, state) })
  }

  async #stop(release: Release): Promise<void> {
    const { done, state } = this.#running.get(release) ?? assert.fail('the application does not run')
    this.#running.delete(release)
    state.isStopped = true
    await done
  }

  async #run(release: Release, name: string, state: LoadState): Promise<void> {
    const { connect, increment } = await this.#libraryOf(release)
    await using db = await connect(this.#url, { deadlineMs: 120_000 })
    const totals = await db.tables.create('totals', TOTALS)
    await totals.insert([{ id: 1, n: 0 }], { onConflict: 'ignore' })
    const rows = await db.tables.create(name, { dimension: 2, metric: 'L2', hashTag: name })
    while (!state.isStopped) {
      const startedMs = performance.now()
      await writeOwnData(db, rows, state.rounds + 1)
      await Promise.all([
        totals.update([1], { n: increment(1) }),
        db.transaction(async (tx) => {
          const [total = assert.fail('the row is lost')] = await tx.table(totals).get([1])
          await tx.table(totals).update([1], { n: total.n + 1 })
        }),
      ])
      this.#total += 2
      this.longestRoundMs = Math.max(this.longestRoundMs, performance.now() - startedMs)
      state.rounds += 1
      await sleep(PAUSE_MS)
    }
  }
}

type LoadState = { rounds: number; isStopped: boolean }

/** Pipelined key calls, a commit of a row and a key, a blocking command and a search. `id` is the number of the round. */
async function writeOwnData(db: current.Database, rows: current.Collection, id: number): Promise<void> {
  const [counter, jobs] = [`{${rows.name}}:counter`, `{${rows.name}}:jobs`]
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
}
