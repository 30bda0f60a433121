/**
 * A cluster takes scheduled backups while its store loses and corrupts objects at random, and its nodes crash.
 *
 * At all times, a proof that the cluster reports as sound must be no newer than any damage to its backup, and no backup may build on an
 * object that was already missing. Once `backup-keep` has passed without damage, the cluster must report a sound newest backup, and
 * that backup must restore.
 *
 *   node sim/backup/run-proof.ts FIRST_SEED COUNT
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { makeGroupId } from '../../src/base/ids.ts'
import { listBackups } from '../../src/server/backup/format/backup-objects.ts'
import type { Manifest } from '../../src/server/backup/format/manifest.ts'
import { runSubject, subjectOf } from '../../src/server/backup/format/proof-record.ts'
import { verifyState } from '../../src/server/backup/format/verify-backup.ts'
import type { ProofStatus } from '../../src/server/backup/service/backup-status.ts'
import { partitionerOf } from '../../src/server/routing/machines.ts'
import { connectScenarioClient } from '../cluster/scenario-client.ts'
import { WALL_START_MS } from '../world/clock.ts'
import { createSimRandom, type SimRandom } from '../world/random.ts'
import { SharedStore, type Site } from './shared-store.ts'

const KEEP_MS = 15_000
const ROUNDS = 3
const KEYS = 1_500
const BACKUP_IN_PROGRESS = 6012

type Injury = { readonly object: string; readonly timeMs: number; readonly isLost: boolean }

/** What a run exercised. */
export type ProofRun = { injuries: number; damageReports: number; mergedBackups: number }

export async function runProof(seed: number): Promise<ProofRun> {
  const random = createSimRandom(`proof ${seed}`)
  const shared = new SharedStore()
  const site = await shared.start({
    nodes: random.pick([1, 3]),
    archives: random.chance(0.5),
    // With the longest interval, only the prover can find the damage in time.
    intervalMs: random.pick([1_000, 1_000, 4_000, 3_600_000]),
    keepMs: KEEP_MS,
  })
  const run = new Run(random, shared, site)
  await run.load()
  for (let round = 0; round < ROUNDS; round++) {
    for (let steps = random.between(1, 6); steps > 0; steps--) await run.step(true)
    const quietUntilMs = run.nowMs + KEEP_MS
    while (run.nowMs < quietUntilMs) await run.step(false)
    await run.assertRestores()
  }
  return run.counts
}

class Run {
  readonly counts: ProofRun = { injuries: 0, damageReports: 0, mergedBackups: 0 }
  readonly #random: SimRandom
  readonly #shared: SharedStore
  readonly #site: Site
  readonly #injuries: Injury[] = []
  readonly #manifests = new Map<string, Manifest>()

  constructor(random: SimRandom, shared: SharedStore, site: Site) {
    this.#random = random
    this.#shared = shared
    this.#site = site
  }

  get nowMs(): number {
    return WALL_START_MS + this.#site.scenario.cluster.scheduler.nowMs
  }

  /** Stores enough keys that the backups of a few writes are incremental. */
  async load(): Promise<void> {
    await this.#call(
      `MSET ${Array.from({ length: KEYS }, (_, at) => `key${at} ${this.#random.next()}`).join(' ')}`,
    )
    await this.#shared.backUp(this.#site)
  }

  async step(hasFaults: boolean): Promise<void> {
    const random = this.#random
    if (hasFaults) await this.#injure()
    if (hasFaults && random.chance(0.15)) await this.#shared.restart(this.#site)
    await this.#call(random.chance(0.3) ? `DEL key${random.below(KEYS)}` : `SET key${random.below(KEYS)} new`)
    await this.#shared.write(this.#site)
    // The lease of a node that crashed during a backup outlasts the run, so remove it, as an operator would.
    const isLocked = this.#statuses().some((status) => status?.failure?.code === BACKUP_IN_PROGRESS)
    if (isLocked && this.#shared.bucket.names().includes('job')) this.#shared.bucket.lose('job')
    await this.#checkReports()
  }

  async assertRestores(): Promise<void> {
    const proof = this.#proof() ?? assert.fail('the cluster reports no proof')
    assert(!proof.isDamaged && !proof.isOverdue, `no sound backup has followed: ${JSON.stringify(proof)}`)
    const { clusterId } =
      this.#manifests.get(proof.backup) ?? assert.fail('the reported backup was never stored')
    const plan = await this.#shared.plan(clusterId)
    const expected = this.#site.states.findLast(({ timeMs }) => timeMs < plan.reachedMs)?.value ?? ''
    const restored = (await this.#shared.restoredValue(plan)) ?? ''
    assert(restored.startsWith(expected), `the restore has ${restored}, and lacks ${expected}`)
    for (const { manifest } of await listBackups(this.#shared.bucket.connect())) {
      if (manifest === null || this.#injuriesOf(manifest).length > 0) continue
      for (const group of manifest.groups)
        await verifyState(this.#shared.source, manifest, group, partitionerOf(makeGroupId(group.group)))
    }
  }

  /** Prefers the objects that a restore of the present needs, which are few among those of the retained backups. */
  async #injure(): Promise<void> {
    const { bucket, source } = this.#shared
    const random = this.#random
    const newest = [...this.#manifests.values()].at(-1)
    const needed = new Set((newest?.groups ?? []).flatMap(({ runs }) => runs.map(runSubject)))
    const intact = bucket.names().filter((name) => !this.#injuries.some(({ object }) => object === name))
    const choices = [
      intact,
      intact.filter((name) => needed.has(subjectOf(name))),
      intact.filter((name) => name.startsWith('backups/')).slice(-1),
      intact.filter((name) => name.startsWith('log/')).slice(-3),
      bucket.names().filter((name) => name === 'proof'),
    ].filter(({ length }) => length > 0)
    const object = random.pick(random.pick(choices))
    const { sizeBytes } = (await source.store.head(object)) ?? assert.fail()
    const isLost = random.chance(0.4)
    if (isLost) bucket.lose(object)
    else bucket.flipBit(object, random.below(sizeBytes), random.below(8))
    this.#injuries.push({ object, timeMs: this.nowMs, isLost })
    this.counts.injuries += 1
  }

  async #checkReports(): Promise<void> {
    for (const { name, manifest } of await listBackups(this.#shared.bucket.connect())) {
      if (manifest === null || this.#manifests.has(name)) continue
      const previous = [...this.#manifests.values()].at(-1)
      const isShorter = manifest.groups.some(
        ({ runs }, at) => runs.length < (previous?.groups[at]?.runs.length ?? 0),
      )
      if (isShorter && manifest.fullMs < manifest.madeMs) this.counts.mergedBackups += 1
      this.#manifests.set(name, manifest)
      const missing = this.#injuriesOf(manifest).find(
        ({ isLost, timeMs }) => isLost && timeMs < manifest.madeMs,
      )
      assert(missing === undefined, `${name} succeeded on top of the missing ${missing?.object}`)
    }
    const proof = this.#proof()
    const manifest = this.#manifests.get(proof?.backup ?? '')
    if (proof?.damage) this.counts.damageReports += 1
    if (proof === undefined || proof.isDamaged || manifest === undefined) return
    const missed = this.#injuriesOf(manifest).find(({ timeMs }) => timeMs < (proof.provenMs ?? 0))
    assert(missed === undefined, `the proof of ${proof.backup} missed the damage to ${missed?.object}`)
  }

  #injuriesOf({ groups }: Manifest): readonly Injury[] {
    const subjects = new Set(groups.flatMap(({ runs }) => runs.map(runSubject)))
    return this.#injuries.filter(({ object }) => subjects.has(subjectOf(object)))
  }

  #statuses() {
    return this.#site.scenario.cluster.nodes.map(({ running }) => running?.status().backup)
  }

  #proof(): ProofStatus | undefined {
    return this.#statuses().find((status) => status?.proof)?.proof
  }

  async #call(line: string): Promise<void> {
    const { scenario } = this.#site
    await this.#shared.run(this.#site, 0)
    await (await connectScenarioClient(scenario, scenario.cluster.nodes[0] ?? assert.fail())).call(line)
  }
}

if (import.meta.main) {
  const [first = 1, count = 20] = parseArgs({ allowPositionals: true }).positionals.map(Number)
  for (let seed = first; seed < first + count; seed++)
    process.stdout.write(`seed ${seed}: ${JSON.stringify(await runProof(seed).catch(failed))}\n`)
}

function failed(error: unknown): string {
  process.exitCode = 1
  return String(error)
}
