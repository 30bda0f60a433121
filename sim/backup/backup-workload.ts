/**
 * Randomly changing states, and their backups from a simulated disk to a simulated store. The process can
 * crash at any call to either. The workload knows what each backup must contain.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../src/base/bytes.ts'
import { StateHash } from '../../src/base/hash64.ts'
import { META_PARTITION } from '../../src/base/machine.ts'
import type { Clock } from '../../src/env/clock.ts'
import type { ObjectStore } from '../../src/env/object-store.ts'
import {
  type BackupOutcome,
  type BackupRequest,
  type BackupWorld,
  createBackup,
} from '../../src/server/backup/create/create-backup.ts'
import type { ChangesSince, StateSource } from '../../src/server/backup/create/write-group.ts'
import { listBackups, readManifest } from '../../src/server/backup/format/backup-objects.ts'
import type { Manifest } from '../../src/server/backup/format/manifest.ts'
import type { StoredBackup } from '../../src/server/backup/format/retention-rules.ts'
import { verifyState } from '../../src/server/backup/format/verify-backup.ts'
import type { BackupKey } from '../../src/server/backup/objects/backup-key.ts'
import { readState } from '../../src/server/backup/objects/run-reader.ts'
import { createSimDisk, type SimDisk } from '../disk/disk.ts'
import { createSimObjectStore, type SimObjectStore } from '../object-store/object-store.ts'
import { createSimRandom, type SimRandom } from '../world/random.ts'
import { CrashInjector } from './crash-injector.ts'
import { SYNC_COMPRESSION } from './sync-compression.ts'

const PAGE_RECORDS = 7
/** Small, so that a few dozen records fill several chunks. */
const PIECE_BYTES = 250
const GROUPS = [0, 1] as const
const HOUR_MS = 3_600_000

const NO_CRASH = new CrashInjector(Number.POSITIVE_INFINITY, true)

export type State = ReadonlyMap<ByteString, ByteString>

/** The disk or store call at which the process crashes, and whether that call takes effect. */
export type Crash = { readonly at: number; readonly takesEffect: boolean; readonly losesPower: boolean }

export class BackupWorkload {
  readonly bucket: SimObjectStore
  readonly disk: SimDisk
  readonly random: SimRandom
  readonly #key: BackupKey | null
  /** The expected contents of every backup that was started, keyed by the state hashes. */
  readonly #states = new Map<string, readonly State[]>()
  readonly #current: Map<ByteString, ByteString>[] = GROUPS.map(() => new Map())
  nowMs = Date.UTC(2026, 0, 1)
  #crashInjector = NO_CRASH
  /** The states of the previous freeze. */
  #frozen: readonly State[] = []
  #freezes = 0

  readonly #connect: () => ObjectStore

  /** `connect` replaces the simulated store with another one. */
  constructor(seed: number | string, key: BackupKey | null = null, connect?: () => ObjectStore) {
    this.random = createSimRandom(seed)
    this.bucket = createSimObjectStore({ clock: this.#clock() })
    this.#connect = connect ?? (() => this.bucket.connect())
    this.disk = createSimDisk({ random: this.random.fork('disk') })
    this.#key = key
  }

  /** Changes about `share` of the records, and adds `fresh` new ones. */
  edit(share: number, fresh: number): void {
    for (const state of this.#current) {
      for (const key of [...state.keys()]) {
        if (!this.random.chance(share)) continue
        if (this.random.chance(0.3)) state.delete(key)
        else state.set(key, this.#value())
      }
      for (let count = 0; count < fresh; count++) state.set(this.#newKey(), this.#value())
    }
  }

  clear(): void {
    for (const state of this.#current) state.clear()
  }

  world(): BackupWorld {
    const codec = { compression: SYNC_COMPRESSION, key: this.#key }
    const random = this.random.fork(`job ${this.nowMs}`)
    const store = this.#crashInjector.wrap(this.#connect())
    const disk = this.#crashInjector.wrap(this.disk.disk())
    return { store, disk, clock: this.#clock(), random, codec, chunkBytes: PIECE_BYTES }
  }

  async backup(request: Partial<BackupRequest> = {}, laterMs = HOUR_MS): Promise<BackupOutcome> {
    this.nowMs += laterMs
    return createBackup(this.world(), { ...this.#request(), ...request })
  }

  /** Like `backup`, but the process crashes at the given call. Returns false if the backup finished before that call. */
  async backupAndCrash(
    { at, takesEffect, losesPower }: Crash,
    request: Partial<BackupRequest> = {},
  ): Promise<boolean> {
    this.#crashInjector = new CrashInjector(at, takesEffect)
    let isDone = false
    this.backup(request).then(
      () => {
        isDone = true
      },
      () => undefined,
    )
    // All the work here runs in microtasks, so one event loop turn completes it.
    await new Promise((resolve) => setImmediate(resolve))
    if (losesPower) this.disk.crash()
    else this.disk.kill()
    this.#crashInjector = NO_CRASH
    return isDone
  }

  /** The number of disk and store calls that a backup makes. */
  async countCalls(request: Partial<BackupRequest> = {}): Promise<number> {
    const counting = new CrashInjector(Number.POSITIVE_INFINITY, true)
    this.#crashInjector = counting
    await this.backup(request)
    this.#crashInjector = NO_CRASH
    return counting.calls
  }

  backups(): Promise<readonly StoredBackup[]> {
    return listBackups(this.#connect())
  }

  /** Checks that every listed backup matches one of the saved states byte for byte, and returns their manifests. */
  async assertAllIntact(): Promise<readonly Manifest[]> {
    const store = this.#connect()
    const manifests: Manifest[] = []
    for (const { name } of await listBackups(store)) {
      const { manifest } = await readManifest(store, name)
      await this.assertHolds(manifest)
      manifests.push(manifest)
    }
    return manifests
  }

  async assertHolds(manifest: Manifest): Promise<void> {
    const source = { store: this.#connect(), codec: this.world().codec }
    const expected = this.#states.get(digestsOf(manifest.groups))
    assert(expected !== undefined, `${manifest.name} contains a state that was never backed up`)
    for (const [at, group] of manifest.groups.entries()) {
      const found = new Map<ByteString, ByteString>()
      for await (const batch of readState(source, group.runs)) {
        for (const { key, value } of batch) found.set(key, value)
      }
      assert.deepEqual([...found], sorted(expected[at] as State), `group ${group.group} of ${manifest.name}`)
      await verifyState(source, manifest, group, partitionOf)
    }
  }

  /** Returns the IDs of the runs (sets of backup chunks) that have objects which no manifest references. */
  async garbage(): Promise<readonly string[]> {
    const backups = await listBackups(this.#connect())
    const named = backups.flatMap(({ manifest }) => (manifest?.groups ?? []).flatMap(({ runs }) => runs))
    const runs = new Map(named.map((run) => [run.id, run]))
    const objects = this.bucket.names().filter((name) => name.startsWith('runs/'))
    const counts = new Map<string, number>()
    for (const name of objects) {
      const id = name.split('/')[1] as string
      counts.set(id, (counts.get(id) ?? 0) + 1)
    }
    // A run has at most one object per chunk, since identical chunks share one, plus one object for its chunk list.
    return [...counts].filter(([id, count]) => count > (runs.get(id)?.pieces ?? -1) + 1).map(([id]) => id)
  }

  #request(): BackupRequest {
    return {
      holder: 'a directory',
      clusterId: 'cluster',
      nodeId: 'n1',
      version: '0',
      isFull: false,
      verifies: 'new',
      keepMs: null,
      freeze: async () => ({ sources: this.freeze() }),
      assertSound: async () => undefined,
      yieldLoop: async () => undefined,
      onProgress: () => undefined,
    }
  }

  freeze(): readonly StateSource[] {
    const states = this.#current.map((state): State => new Map(state))
    // The groups alternate between a scan and tracked changes.
    const sources = states.map((state, at) => {
      const before = (this.#freezes + at) % 2 === 0 ? this.#frozen[at] : undefined
      return { ...sourceOf(GROUPS[at] as number, state), changesSince: before && changesOf(before, state) }
    })
    this.#frozen = states
    this.#freezes += 1
    this.#states.set(digestsOf(sources), states)
    return sources
  }

  #clock(): Clock {
    return {
      wallMs: () => this.nowMs,
      monotonicMs: () => this.nowMs,
      setTimer: () => assert.fail('this workload uses no timers'),
      endOfTurn: (run) => queueMicrotask(run),
    }
  }

  #newKey(): ByteString {
    const isMeta = this.random.chance(0.2)
    const length = this.random.between(1, 6)
    return (isMeta ? '\x00' : 'd') + this.#bytes(length)
  }

  #value(): ByteString {
    if (this.random.chance(0.15)) return this.#bytes(this.random.between(257, 700))
    return this.#bytes(this.random.between(0, 24))
  }

  #bytes(length: number): ByteString {
    let bytes = ''
    while (bytes.length < length) bytes += String.fromCharCode(this.random.below(256))
    return bytes
  }
}

function partitionOf(key: ByteString): number {
  return key.startsWith('\x00') ? META_PARTITION : key.charCodeAt(1) || 0
}

function sorted(state: State): readonly (readonly [ByteString, ByteString])[] {
  return [...state].sort(([left], [right]) => (left < right ? -1 : 1))
}

function digestsOf(groups: readonly { readonly digest: string }[]): string {
  return groups.map(({ digest }) => digest).join()
}

/** Also lists a few keys that did not change. */
function changesOf(before: State, state: State): ChangesSince {
  const keys = ['d', ...before.keys(), ...state.keys()].filter(
    (key, at) => at < 3 || before.get(key) !== state.get(key),
  )
  const records = [...new Set(keys)].sort().map((key) => ({ key, value: state.get(key) ?? null }))
  return async (applied) => (applied === sourceOf(0, before).applied ? pagesOf(records) : null)
}

async function* pagesOf<Item>(records: readonly Item[]): AsyncGenerator<readonly Item[]> {
  for (let at = 0; at < records.length; at += PAGE_RECORDS) yield records.slice(at, at + PAGE_RECORDS)
}

function sourceOf(group: number, state: State): StateSource {
  const hash = new StateHash()
  const records = sorted(state).map(([key, value]) => ({ key, value }))
  for (const { key, value } of records) hash.add(partitionOf(key), key, value)
  const digest = hash.digest()
  return { group, applied: `applied ${digest}`, digest, partitionOf, pages: () => pagesOf(records) }
}
