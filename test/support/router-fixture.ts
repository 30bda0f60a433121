/** A router whose replica, peers and clock are controlled by the test. */
import assert from 'node:assert/strict'
import { makeGroupId, makeReplicaId, type ReplicaId } from '../../src/base/ids.ts'
import type { Clock } from '../../src/env/clock.ts'
import type { Failure, Responder } from '../../src/replica/common/outcome.ts'
import type { Group } from '../../src/replica/group/group.ts'
import { GroupRouter } from '../../src/server/routing/group-router.ts'
import type { Operation } from '../../src/server/routing/operation.ts'
import type { WriteLane } from '../../src/server/routing/write-lane.ts'

export const GROUP = makeGroupId(1)
export const SELF = makeReplicaId(1)
export const A = makeReplicaId(2)
export const B = makeReplicaId(3)
export const TIMEOUT_MS = 10_000
export const ATTEMPT_MS = 1_000

type Asked = { readonly command: string; readonly responder: Responder<string> }
type Sent = {
  readonly operation: Operation<string, string>
  readonly attempt: number
  readonly to: ReplicaId
}

export class RouterFixture {
  nowMs = 0
  leader: ReplicaId | null = null
  term = 1
  voters: readonly ReplicaId[] = [SELF, A, B]
  health: { kind: 'healthy' } | { kind: 'failed'; reason: string; error: null } = { kind: 'healthy' }
  hasEnded = false
  hasReplica = true
  logFailure: Error | null = null
  readonly connected = new Set<ReplicaId>([A, B])
  readonly proposed: Asked[] = []
  readonly queried: Asked[] = []
  readonly sent: Sent[] = []
  /** Proposals are still pending, not yet in the log. */
  isWaitingForLog = false
  /** The replica follows the leader closely. */
  isClose = false
  readonly followed: Sent[] = []
  readonly released: [string, string | null][] = []
  readonly ends: string[] = []
  #timers: { readonly atMs: number; readonly run: () => void; isCancelled: boolean }[] = []
  #tags = 0

  readonly clock = {
    wallMs: () => this.nowMs,
    monotonicMs: () => this.nowMs,
    setTimer: (delayMs, run) => {
      const timer = { atMs: this.nowMs + delayMs, run, isCancelled: false }
      this.#timers.push(timer)
      return {
        cancel: () => {
          timer.isCancelled = true
        },
      }
    },
    endOfTurn: (run) => run(),
  } satisfies Clock

  readonly group = {
    get health() {
      return fixture().health
    },
    get isLeader() {
      return fixture().leader === SELF
    },
    get isRunning() {
      return fixture().health.kind === 'healthy'
    },
    get servesReads() {
      return fixture().health.kind === 'healthy'
    },
    get isSoleVoter() {
      return fixture().voters.length === 1
    },
    raft: {
      get leader() {
        return fixture().leader
      },
      get term() {
        return fixture().term
      },
    },
    propose: (command: string, _bytes: number, responder: Responder<string>) =>
      this.proposed.push({ command, responder }),
    withdraw: <One>(responders: ReadonlySet<One>) => (this.isWaitingForLog ? responders : new Set<One>()),
    query: (command: string, responder: Responder<string>) => this.queried.push({ command, responder }),
    follows: () => this.isClose,
    get readsPromptly() {
      return fixture().leader !== null
    },
  }

  readonly router: GroupRouter<string, string>

  constructor(operationTimeoutMs: number = TIMEOUT_MS) {
    fixture = () => this
    this.router = new GroupRouter<string, string>({
      clock: this.clock,
      random: { next: () => 0.5, u32: () => 7 },
      transport: { isConnected: (peer) => this.connected.has(peer) },
      self: SELF,
      forwarder: {
        send: (operation) =>
          this.sent.push({ operation, attempt: operation.attempt, to: operation.sentTo as ReplicaId }),
      },
      proposals: {
        send: (operation) =>
          this.followed.push({ operation, attempt: operation.attempt, to: operation.sentTo as ReplicaId }),
      },
      localGroup: () => (this.hasReplica ? (this.group as unknown as Group<string, string>) : null),
      candidates: () => [A, B],
      askLeader: () => {},
      logFailure: () => this.logFailure,
      gate: { clusterVersion: () => 1, refusal: () => null },
      tagForRetry: (command) => (command.includes('#') ? command : `${command}#${++this.#tags}`),
      endedReply: () => (this.hasEnded ? 'moved' : null),
      isElsewhere: () => false,
      mayBeStale: () => true,
      releaseTag: (command, reply) => this.released.push([command, reply]),
      operationTimeoutMs,
      attemptTimeoutMs: ATTEMPT_MS,
    })
  }

  submit(command: string, isWrite: boolean, lane: WriteLane | null = null, isOnce = false): void {
    this.router.submit(
      { group: GROUP, isWrite, command, bytes: 10, lane, isOnce },
      {
        reply: (reply) => this.ends.push(`${command}=${reply}`),
        fail: (failure) => this.ends.push(`${command}!${failure.kind}`),
      },
    )
  }

  lead(leader: ReplicaId | null, term = this.term + 1): void {
    this.leader = leader
    this.term = term
    this.router.leaderChanged(GROUP)
  }

  pass(ms: number): void {
    const endMs = this.nowMs + ms
    for (;;) {
      const due = this.#timers.filter((timer) => !timer.isCancelled && timer.atMs <= endMs)
      const next = due.sort((left, right) => left.atMs - right.atMs)[0]
      if (next === undefined) break
      this.#timers = this.#timers.filter((timer) => timer !== next)
      this.nowMs = Math.max(this.nowMs, next.atMs)
      next.run()
    }
    this.nowMs = endMs
  }

  fail(sent: Sent | undefined, failure: Failure): void {
    assert.ok(sent !== undefined)
    sent.operation.failSent(sent.attempt, failure)
  }

  get sentCommands(): string[] {
    return this.sent.map(({ operation, to }) => `${operation.command.split('#')[0]}>${to}`)
  }
}

let fixture: () => RouterFixture
