/**
 * Reports the keys that a local replica changes, and keeps checking that the replica is up to date. Every change of a
 * key rewrites its key record, so the watch covers all commands, scripts and expiry.
 */
import type { ByteString } from '../../../../base/bytes.ts'
import { SLOT_COUNT } from '../../../../base/ids.ts'
import type { Write } from '../../../../base/machine.ts'
import type { Clock } from '../../../../env/clock.ts'
import type { Group } from '../../../../replica/group/group.ts'
import type { KvCommand } from '../../../../state/keys/command.ts'
import { isKeyRecord, keyOfKeyRecord, partitionOf } from '../../../../state/keys/record-keys.ts'
import type { Reply } from '../../../../state/keys/reply.ts'
import { scopeOf } from '../../../../state/keys/slots/scope.ts'

export type DataGroup = Group<KvCommand, Reply>
/** `gap`: any key may have changed, as after a slot move or a Raft snapshot. */
export type OnChanges = (changes: readonly ByteString[] | 'flush' | 'gap') => void

const CONFIRM_MS = 250
/** A query that reads nothing. As a linearizable read, it completes once the replica has applied all earlier commits. */
const BARRIER: KvCommand = { kind: 'advanceTime' }

export class ReplicaWatch {
  readonly group: DataGroup
  readonly stop: () => void
  readonly #clock: Clock
  readonly #onChanges: OnChanges
  #scope: ByteString
  #servedSlots: number | null
  #confirmedMs = Number.NEGATIVE_INFINITY
  #askedMs = Number.NEGATIVE_INFINITY
  #isAsking = false

  constructor(clock: Clock, group: DataGroup, onChanges: OnChanges) {
    this.group = group
    this.#clock = clock
    this.#onChanges = onChanges
    this.#scope = group.store.scope
    this.#servedSlots = countServed(this.#scope)
    this.stop = group.store.watch({
      onWrites: (writes, clearsData) => {
        if (group.store.scope !== this.#scope) this.#reset()
        else if (clearsData) onChanges('flush')
        else this.#report(writes)
      },
      onInstalled: () => this.#reset(),
    })
  }

  /** Every change that was committed before this time has been reported. */
  get confirmedMs(): number {
    return this.#confirmedMs
  }

  /** The number of slots that the group serves, or null if it still serves the slots that it was bootstrapped with. */
  get servedSlots(): number | null {
    return this.#servedSlots
  }

  /** Advances `confirmedMs` asynchronously, unless that was tried very recently. */
  confirm(): void {
    const askedMs = this.#clock.monotonicMs()
    if (this.#isAsking || askedMs < this.#askedMs + CONFIRM_MS) return
    this.#isAsking = true
    this.#askedMs = askedMs
    this.group.query(BARRIER, {
      reply: () => {
        this.#isAsking = false
        this.#confirmedMs = askedMs
      },
      fail: () => {
        this.#isAsking = false
      },
    })
  }

  #reset(): void {
    this.#scope = this.group.store.scope
    this.#servedSlots = countServed(this.#scope)
    this.#onChanges('gap')
  }

  #report(writes: readonly Write[]): void {
    const serves = scopeOf(this.#scope)?.serves
    const keys: ByteString[] = []
    // Skip slots that the group does not serve: writes to them are only a slot migration's copies and deletes.
    for (const { key } of writes)
      if (isKeyRecord(key) && serves?.[partitionOf(key)] !== 0) keys.push(keyOfKeyRecord(key))
    if (keys.length > 0) this.#onChanges(keys)
  }
}

function countServed(scope: ByteString): number | null {
  const keySlots = scopeOf(scope)?.serves.subarray(0, SLOT_COUNT)
  return keySlots?.reduce((sum, isServed) => sum + isServed, 0) ?? null
}
