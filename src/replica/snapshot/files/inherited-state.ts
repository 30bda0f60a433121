/**
 * The work that a state needs because it arrived as another replica's files. No record has passed through this node, so the state
 * hash is unverified. The files also hold the deleted and overwritten values that the sender had not compacted yet.
 *
 * A record in the engine names the next step, so the work continues after a restart. server/upkeep/space/file-copy-follow-up.ts
 * schedules it.
 *
 * Failure model: an engine fault is reported to the replica and rethrown. A crash at worst repeats a step.
 */
import type { ByteString } from '../../../base/bytes.ts'
import { type Engine, EngineFault } from '../../../env/engine.ts'
import { removeGarbage } from '../../lifecycle/open-group.ts'
import { bytesOf } from '../../state/engine-fetch.ts'
import {
  APPLIED_KEY,
  decodeApplied,
  encodeApplied,
  INHERITED_KEY,
  putOrDelete,
} from '../../state/engine-records.ts'
import type { StateStore } from '../../state/state-store.ts'
import { StoredHash } from '../../state/stored-hash.ts'
import { WholeState } from '../../state/whole-state.ts'

/** `verify`: recompute the state hash. `erase`: compact the engine. The record holds the word itself. */
export type InheritedStep = 'verify' | 'erase'

export type InheritedStateDependencies = {
  readonly engine: Engine
  readonly store: StateStore
  readonly partitionOf: (key: ByteString) => number
  readonly onMismatch: (reason: string) => void
  readonly onEngineFault: (error: EngineFault) => void
}

/**
 * Turns a complete copy of the sender's engine into this replica's. It deletes what belongs to the sender alone: a snapshot that it
 * was receiving, and the states that it has replaced. Returns the stored state hash.
 */
export async function prepareInherited(engine: Engine, offered: ByteString): Promise<StoredHash> {
  const [found] = await engine.getMany([APPLIED_KEY])
  if (found !== offered) throw new EngineFault('corruption', 'a file copy', 'it is not the offered state')
  const applied = decodeApplied(offered)
  await removeGarbage(engine, applied, null)
  // Without the install flag, a crash before the log's base record would look like a lost WAL tail.
  await engine.write([
    { kind: 'put', key: APPLIED_KEY, value: encodeApplied(applied, true) },
    { kind: 'put', key: INHERITED_KEY, value: 'verify' satisfies InheritedStep },
  ])
  await engine.persist()
  return StoredHash.read(engine)
}

export class InheritedState {
  readonly #dependencies: InheritedStateDependencies
  /** Undefined until the record has been read. */
  #step: InheritedStep | null | undefined

  constructor(dependencies: InheritedStateDependencies) {
    this.#dependencies = dependencies
  }

  /** No step remains. False until `nextStep` has looked. */
  get isSettled(): boolean {
    return this.#step === null
  }

  /** Call when a file copy has replaced the engine. */
  onInherited(): void {
    this.#step = 'verify'
  }

  async nextStep(): Promise<InheritedStep | null> {
    if (this.#step !== undefined) return this.#step
    const [stored] = await this.#watch(this.#dependencies.engine.getMany([INHERITED_KEY]))
    const step = stored === null ? null : stored === 'erase' ? 'erase' : 'verify'
    // `onInherited` may have been called during the read.
    this.#step ??= step
    return this.#step
  }

  /** Reads the whole state from one engine snapshot, and returns whether it matches its hash. `pace` may throw to stop it. */
  async verify(pace: (bytes: number) => Promise<void> | undefined): Promise<boolean> {
    const { store, partitionOf, onMismatch } = this.#dependencies
    const state = await this.#watch(WholeState.freeze(store))
    const hash = new StoredHash()
    const scan = async (): Promise<void> => {
      for await (const page of state.pages()) {
        for (const { key, value } of page) hash.add(partitionOf(key), key, value)
        await pace(bytesOf(page))
      }
    }
    await this.#watch(scan()).finally(() => state.close())
    if (hash.digest() === state.digest) return true
    onMismatch(`the copied state does not match its hash at entry ${state.applied.position.index}`)
    return false
  }

  /** Records that the steps before `step` are done. Null: all are. */
  async advanceTo(step: InheritedStep | null): Promise<void> {
    await this.#watch(this.#dependencies.engine.write([putOrDelete(INHERITED_KEY, step)]))
    this.#step = step
  }

  #watch<Result>(operation: Promise<Result>): Promise<Result> {
    return operation.catch((error: unknown) => {
      if (error instanceof EngineFault && error.kind !== 'closed') this.#dependencies.onEngineFault(error)
      throw error
    })
  }
}
