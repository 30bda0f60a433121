/**
 * A replica's engine, which a file copy can replace while the replica keeps running. Raft then installs that copy like any other
 * snapshot.
 *
 * Failure model: the old engine is deleted before the new one takes its name, so it must hold nothing that the log lacks. After a
 * crash in between, the replica is still empty. If the replacement fails, so does every later call, and the replica is reopened.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import type { KeyValue } from '../../../base/machine.ts'
import type {
  Engine,
  EngineOperation,
  EngineRange,
  EngineSnapshot,
  EngineStore,
  VerifyPace,
} from '../../../env/engine.ts'

export class ReplaceableEngine implements Engine {
  readonly #engines: EngineStore
  readonly #name: string
  readonly #first: Engine
  /** Once it is set, all calls go through this promise, which keeps them in order. */
  #successor: Promise<Engine> | null = null

  /** `engine` is the open engine `name`. */
  constructor(engines: EngineStore, name: string, engine: Engine) {
    this.#engines = engines
    this.#name = name
    this.#first = engine
  }

  /** Switches to the closed engine `successor`. Calls from now on wait for it. Resolves when the switch has ended or failed. */
  replaceWith(successor: string): Promise<void> {
    assert(this.#successor === null, 'an engine is replaced only once')
    this.#successor = this.#replace(successor)
    return this.#successor.then(ignore, ignore)
  }

  async #replace(successor: string): Promise<Engine> {
    await this.#first.close()
    await this.#engines.destroy(this.#name)
    await this.#engines.rename(successor, this.#name)
    return this.#engines.open(this.#name)
  }

  getMany(keys: readonly ByteString[], isPrefix?: boolean): Promise<readonly (ByteString | null)[]> {
    return this.#use((engine) => engine.getMany(keys, isPrefix))
  }

  range(range: EngineRange): Promise<readonly KeyValue[]> {
    return this.#use((engine) => engine.range(range))
  }

  write(operations: readonly EngineOperation[]): Promise<void> {
    return this.#use((engine) => engine.write(operations))
  }

  snapshot(): Promise<EngineSnapshot> {
    return this.#use((engine) => engine.snapshot())
  }

  persist(): Promise<void> {
    return this.#use((engine) => engine.persist())
  }

  verify(pace?: VerifyPace): Promise<readonly string[]> {
    return this.#use((engine) => engine.verify(pace))
  }

  /** A failed replacement has left no engine open. */
  close(): Promise<void> {
    return this.#successor?.then((engine) => engine.close(), ignore) ?? this.#first.close()
  }

  #use<Result>(call: (engine: Engine) => Promise<Result>): Promise<Result> {
    return this.#successor === null ? call(this.#first) : this.#successor.then(call)
  }
}

function ignore(): void {}
