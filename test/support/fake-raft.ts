/** A fake Raft core for tests of the proposer, the reader and the log compactor. */
import type { Raft } from '../../src/raft/raft.ts'

/** Accessing a member that the test did not supply throws. */
export function fakeRaft(given: Partial<Raft>): Raft {
  return new Proxy(given, {
    get(target, name) {
      if (name in target) return Reflect.get(target, name)
      throw new Error(`the test did not expect ${String(name)}`)
    },
  }) as Raft
}
