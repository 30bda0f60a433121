/**
 * The commits and key calls of one `Database` must apply in the order in which the application made them. A connection keeps that
 * order for key calls, and for a commit of only keys. A frame passes through a commit queue instead, and may be returned
 * unexecuted, so a later call could overtake it.
 *
 * Nothing is therefore in flight beside a frame of commits. The calls that arrive meanwhile form the next frame, and the short key
 * calls between two commits become members too, so that a mix of both still shares its WAL syncs. If a frame with rows is slow,
 * only the calls that depend on it keep waiting (slow-frames.ts).
 */

import assert from 'node:assert/strict'
import { encodeMember, MEMBER_BYTES_MAX, type SentMember } from '../../api/encoded-members.ts'
import type { Member } from '../../api/operations/commit-operations.ts'
import { sizeOf } from '../../api/operations/value-size.ts'
import { FRAME_MEMBERS_MAX } from '../../api/write-arguments.ts'
import { Queue } from '../../base/containers/queue.ts'
import type { Timer } from '../../env/clock.ts'
import { hasCrossRouteDependency } from '../../state/keys/outbox/command-dependencies.ts'
import type { Waiting } from '../batcher.ts'
import type { NodeTransport } from '../transport.ts'
import { type Footprint, footprintOfCall, footprintOfCommit } from './footprint.ts'
import { FRAME_BYTES_MAX, FrameSender, MEMBER_STATEMENTS_MAX, sendAlone } from './frame-sender.ts'
import { type KeyMember, KeyMembers } from './key-members.ts'
import { SlowFrames } from './slow-frames.ts'

type Commit = Extract<Member, readonly ['commit', ...unknown[]]>
/** Any number of `keys` calls may be in flight together, or else one `frame`. */
type Kind = 'keys' | 'frame'
/** A call that waits for its turn. */
type Held = Waiting & {
  readonly kind: Kind
  /** Sends it on its own. */
  readonly call: () => Promise<unknown>
  /** The commit, or the operation and arguments of the key call. Null if it must follow all earlier calls. */
  readonly request: readonly unknown[] | null
  readonly isCommit: boolean
  readonly bytes: number
  /** Set while the call may join a frame. */
  member: Extract<SentMember, { 0: 'commit' }> | null
  /** Set for a key call that can be a member. */
  readonly resultOf: KeyMember['resultOf'] | undefined
}

/** Fewer commits of only keys are sent separately, because a frame would save too little to delay other calls. */
const KEY_COMMITS_MIN = 3
/** A frame with rows counts as slow once a call has waited this long for it. */
const SLOW_FRAME_MS = 50

export class OrderedCalls {
  readonly #transport: NodeTransport
  readonly #sender: FrameSender
  readonly #keyMembers = new KeyMembers()
  readonly #held = new Queue<Held>()
  #kind: Kind = 'keys'
  #running = 0
  /** The running and the held commits that could join a frame. */
  #runningCommits = 0
  #heldCommits = 0
  #isScheduled = false
  /** The frame in flight, unless it is slow. */
  #frame: readonly Held[] | null = null
  #slowTimer: Timer | null = null
  readonly #slow = new SlowFrames<Held>({
    footprint: footprintOf,
    lookUp: (table) => this.#transport.call('linkedTables', table),
    release: (calls) => {
      for (const held of calls) this.#push(held)
      this.#advance()
    },
  })

  constructor(transport: NodeTransport) {
    this.#transport = transport
    this.#sender = new FrameSender(transport)
  }

  /** Runs a key call in call order. `call` must not throw synchronously. It joins no frame if it has a signal. */
  run(
    call: () => Promise<unknown>,
    request: readonly [operation: string, ...args: unknown[]] | null,
  ): Promise<unknown> {
    if (this.#isClear) return this.#start('keys', call)
    const joining = request?.length === 2 ? this.#keyMembers.of(request[0], request[1]) : null
    const member: Commit | null = joining && ['commit', [], joining.commands, []]
    const result = this.#hold('keys', call, member, request, joining?.resultOf)
    if (!this.#isScheduled) this.#advance()
    return result
  }

  /** A commit with a signal goes alone, because an abort could not remove it from a frame. */
  commit(member: Commit, signal: AbortSignal | undefined): Promise<unknown> {
    const changes = member[3]
    const canJoin =
      signal === undefined && changes.length <= MEMBER_STATEMENTS_MAX && !this.#sender.backoff.skips()
    const sent = encodeMember(member) as Held['member']
    const call = (): Promise<unknown> => sendAlone(this.#transport, sent ?? member, signal)
    const result = this.#hold(changes.length === 0 ? 'keys' : 'frame', call, canJoin ? sent : null, member)
    if (!canJoin) this.#advance()
    else if (!this.#isScheduled) {
      // Wait one microtask for further commits. This uses a promise, because fake timers replace `nextTick` and `queueMicrotask`.
      this.#isScheduled = true
      void Promise.resolve().then(this.#advance)
    }
    return result
  }

  /** Sends the commits that wait only for the next microtask, so that another write does not overtake them. */
  flush(): void {
    if (this.#isScheduled) this.#advance()
  }

  /** Resolves once every call made so far has been sent, and none can be sent again. Returns null if that is already so. */
  drain(): Promise<unknown> | null {
    return this.#isClear ? null : this.run(async () => {}, null)
  }

  /** No earlier call could delay a key call. */
  get #isClear(): boolean {
    return this.#held.length === 0 && this.#mayStart('keys') && this.#slow.isEmpty
  }

  #hold(
    kind: Kind,
    given: Held['call'],
    candidate: Held['member'],
    request: Held['request'],
    resultOf?: KeyMember['resultOf'],
  ): Promise<unknown> {
    const call = this.#transport.startDeadline?.(given) ?? given
    const bytes = candidate === null ? 0 : sizeOf(candidate)
    const member = bytes <= MEMBER_BYTES_MAX ? candidate : null
    const isCommit = request?.[0] === 'commit'
    return new Promise((resolve, reject) => {
      const held = { kind, call, request, isCommit, bytes, member, resultOf, resolve, reject }
      if (this.#slow.isEmpty || !this.#slow.keeps(held)) this.#push(held)
    })
  }

  #push(held: Held): void {
    if (held.member !== null && held.isCommit) this.#heldCommits += 1
    this.#held.push(held)
    this.#watchFrame()
  }

  #shift(): Held {
    const next = this.#held.shift() as Held
    if (next.member !== null && next.isCommit) this.#heldCommits -= 1
    return next
  }

  #mayStart(kind: Kind): boolean {
    return this.#running === 0 || (kind === 'keys' && this.#kind === 'keys')
  }

  /** Starts held calls from the front of the queue, until one must wait for the running calls. */
  readonly #advance = (): void => {
    this.#isScheduled = false
    for (let next = this.#held.first; next !== undefined && this.#mayStart('keys'); next = this.#held.first) {
      const length = this.#frameLength()
      if (length > 1 || next.kind === 'frame') {
        if (this.#running > 0) return
        return this.#startFrame(Array.from({ length: Math.max(1, length) }, () => this.#shift()))
      }
      // Commits of keys that arrive one by one would never form a frame, so they wait once enough of them are in flight.
      const isCommit = next.isCommit && next.member !== null
      if (isCommit && this.#runningCommits >= KEY_COMMITS_MIN && this.#heldCommits === this.#held.length)
        return
      this.#shift()
      if (isCommit) this.#runningCommits += 1
      void this.#start('keys', next.call, isCommit ? this.#onCommitEnd : this.#onEnd).then(
        next.resolve,
        next.reject,
      )
    }
  }

  #startFrame(frame: readonly Held[]): void {
    this.#frame = frame
    const onEnd = (): void => {
      if (this.#frame !== frame) return this.#slow.end(frame)
      this.#frame = null
      this.#slowTimer?.cancel()
      this.#slowTimer = null
      this.#onEnd()
    }
    const first = frame[0] as Held
    if (frame.length > 1) void this.#start('frame', () => this.#sendFrames(frame), onEnd)
    else void this.#start('frame', first.call, onEnd).then(first.resolve, first.reject)
    if (this.#held.length > 0) this.#watchFrame()
  }

  /** Call when a call waits. A frame of only keys passes through no commit queue, so no statement can delay it. */
  #watchFrame(): void {
    const frame = this.#frame
    if (this.#slowTimer !== null || frame?.some(({ kind }) => kind === 'frame') !== true) return
    const { clock, realClock = clock } = this.#transport.env
    this.#slowTimer = realClock.setTimer(SLOW_FRAME_MS, () => {
      this.#slowTimer = null
      this.#frame = null
      this.#running = 0
      this.#heldCommits = 0
      this.#slow.begin(frame, this.#held.takeAll())
    })
  }

  /** The number of calls at the front that should form a frame. It ends with a commit. */
  #frameLength(): number {
    let [length, bytes, commits, hasRows] = [0, 0, 0, false]
    for (let at = 0; commits < this.#heldCommits && at < FRAME_MEMBERS_MAX && bytes < FRAME_BYTES_MAX; at++) {
      const held = this.#held.at(at)
      if (!held?.member || this.#checksEarlierWrite(held.member, at)) break
      bytes += held.bytes
      if (!held.isCommit) continue
      length = at + 1
      commits += 1
      hasRows ||= held.kind === 'frame'
    }
    return hasRows || commits >= KEY_COMMITS_MIN ? length : 0
  }

  /** A check sees the state before its log entry, so it would miss the write of an earlier member. */
  #checksEarlierWrite([, checks]: NonNullable<Held['member']>, end: number): boolean {
    for (let at = 0; checks.length > 0 && at < end; at++)
      for (const words of this.#held.at(at)?.member?.[2] ?? [])
        if (checks.some(([key]) => words.includes(key))) return true
    return false
  }

  #start(kind: Kind, call: () => Promise<unknown>, onEnd = this.#onEnd): Promise<unknown> {
    assert(this.#mayStart(kind), 'nothing is in flight beside a frame')
    this.#kind = kind
    this.#running += 1
    const result = call()
    void result.then(onEnd, (error: unknown) => {
      if (isOutage(error)) this.#separateHeld()
      onEnd()
    })
    return result
  }

  readonly #onEnd = (): void => {
    if (--this.#running === 0) this.#advance()
  }

  readonly #onCommitEnd = (): void => {
    this.#runningCommits -= 1
    this.#onEnd()
  }

  /** Sends one frame to each Raft group. The members that a node returns go back to the front of the queue. */
  async #sendFrames(all: readonly Held[]): Promise<void> {
    const sender = this.#sender
    const parts = await Promise.all(
      this.#divide(all).map((part) => sender.send(part, sender.routes.placementOf(namesIn(part)))),
    )
    if (parts.includes(null)) this.#separateHeld()
    const returned = new Set(parts.flatMap((part) => part ?? []))
    for (const held of returned) held.member = null
    const queue = this.#frame === all ? this.#held : this.#slow
    queue.prepend(all.filter((held) => returned.has(held)))
  }

  /**
   * Divides the members by Raft group. It returns a single part in two cases where their order could matter:
   * - The Raft group of a table is unknown, so two parts might write the same row.
   * - A queue command in one part depends on a command in another.
   */
  #divide(all: readonly Held[]): readonly (readonly Held[])[] {
    const { routes } = this.#sender
    if (routes.placementOf(namesIn(all)) === undefined) return [all]
    const parts = [...Map.groupBy(all, (held) => routes.routeOfChanges(commitOf(held)[3])).values()]
    const commands = parts.flatMap((part, route) =>
      part.flatMap((held) => commitOf(held)[2].map((args) => ({ args, route }))),
    )
    return hasCrossRouteDependency(commands) ? [all] : parts
  }

  /** In an outage, one frame after another would wait for its own deadline. A call that is sent alone keeps the deadline that it had. */
  #separateHeld(): void {
    for (const held of this.#held.toArray().concat(this.#slow.kept)) held.member = null
    this.#heldCommits = 0
  }
}

function footprintOf({ request, isCommit }: Held): Footprint | null {
  return request && (isCommit ? footprintOfCommit(request as Commit) : footprintOfCall(request))
}

/** Returns a member of a frame with its row changes as plain values. A key call has none. */
function commitOf({ request, isCommit, member }: Held): Commit {
  return (isCommit ? request : member) as Commit
}

function namesIn(members: readonly Held[]): string[] {
  return members.flatMap((held) => commitOf(held)[3].map(([, name]) => name))
}

function isOutage(error: unknown): boolean {
  const { code } = error as { readonly code?: unknown }
  return code === 'deadlineExceeded' || code === 'outcomeUnknown' || code === 'groupUnavailable'
}
