/**
 * Streams writes to the leader that this node's replica follows, and accepts such streams from other nodes. The sender
 * learns each write's outcome from its own log: docs/internals/design/writes-through-followers.md.
 *
 * Writes for one leader in one event loop iteration share a request. After a broken connection or a timeout, the
 * unacknowledged writes are retransmitted as long as the leader's term lasts. Stream positions deduplicate them.
 */
import { type ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import type { Failure } from '../../replica/common/outcome.ts'
import type { Group } from '../../replica/group/group.ts'
import { RequestKind } from '../../replica/transport/request-kinds.ts'
import type { Respond, Transport } from '../../replica/transport/transport.ts'
import type { ClosedBy, SizedCommand } from '../../replica/write/proposal-streams.ts'
import type { Sender, Sent, SentStream } from '../../replica/write/sent-stream.ts'
import type { MachineCodec } from './forward-codec.ts'
import type { Operation } from './operation.ts'
import {
  type ProposalAnswer,
  readProposalAnswer,
  readProposalHeader,
  writeProposalAnswer,
  writeProposalHeader,
} from './proposal-codec.ts'
import { transferAllowanceMs } from './retry-policy.ts'

/** The limit on commands per request. A larger batch is split into several requests. */
const REQUEST_COMMANDS_MAX = 1_024
const REQUEST_BYTES_MAX = 4 * 1024 * 1024
/** The limit on unanswered requests per stream. Further writes wait and are batched. */
const REQUESTS_OPEN_MAX = 16
/** The interval between retransmission checks. */
const REPEAT_POLL_MS = 50

export type ProposalSenderOptions<Command, Reply> = {
  readonly clock: Clock
  readonly transport: Pick<Transport, 'request' | 'isConnected'>
  readonly codec: Pick<MachineCodec<Command, Reply>, 'machine'>
  readonly self: ReplicaId
  readonly incarnation: number
  readonly localGroup: (group: GroupId) => Group<Command, Reply> | null
  /** Receives the term and leader that the responding node reported. */
  readonly onPeerActive: (group: GroupId, term: number, leader: ReplicaId | null) => void
  /** The retransmission timeout. */
  readonly answerTimeoutMs: number
}

type Transmission<Command, Reply> = {
  readonly group: Group<Command, Reply>
  readonly stream: SentStream<Command, Reply>
  /** The next stream position to send. */
  next: number
  /** The number of unanswered requests sent since the last retransmission. */
  open: number
  /** The size of the commands in all unanswered requests. */
  openBytes: number
  round: number
  /** The time of the last retransmission or of the leader's last response. */
  quietSinceMs: number
  /** Silence causes no retransmission before this time, because a command with `extraTimeMs` may still be on its way. */
  waitUntilMs: number
  /** A request failed without a response. */
  hasFailed: boolean
}

export class ProposalSender<Command, Reply> {
  readonly #options: ProposalSenderOptions<Command, Reply>
  readonly #transmissions = new Map<SentStream<Command, Reply>, Transmission<Command, Reply>>()
  #isFlushScheduled = false
  #repeatTimer: Timer | null = null

  constructor(options: ProposalSenderOptions<Command, Reply>) {
    this.#options = options
  }

  /** Sends to the leader that `group`, the local replica, follows. */
  send(operation: Operation<Command, Reply>, group: Group<Command, Reply>): void {
    const stream = group.sent.streamTo(operation.sentTo as ReplicaId, group.raft.term)
    stream.add(operation.command, operation.bytes, new OperationSender(operation))
    if (!this.#transmissions.has(stream)) this.#transmissions.set(stream, this.#begin(group, stream))
    if (operation.extraTimeMs > 0) {
      const transmission = this.#transmissions.get(stream) as Transmission<Command, Reply>
      const untilMs = this.#options.clock.monotonicMs() + operation.extraTimeMs
      transmission.waitUntilMs = Math.max(transmission.waitUntilMs, untilMs)
    }
    this.#scheduleRepeat()
    if (this.#isFlushScheduled) return
    this.#isFlushScheduled = true
    this.#options.clock.endOfTurn(() => {
      this.#isFlushScheduled = false
      for (const transmission of this.#transmissions.values()) this.#transmit(transmission)
    })
  }

  stop(): void {
    this.#repeatTimer?.cancel()
    this.#repeatTimer = null
    this.#transmissions.clear()
  }

  /** Accepts proposals from another node's gateway. */
  serve(from: ReplicaId | null, body: ByteReader, respond: Respond): void {
    const { codec, localGroup } = this.#options
    if (from === null) {
      respond(null)
      return
    }
    const { group: groupId, count, id, first } = readProposalHeader(body, from)
    const group = localGroup(groupId)
    if (group === null) {
      respond(null)
      return
    }
    if (count === 0 || count > REQUEST_COMMANDS_MAX) throw new MalformedBytes(`${count} commands were sent`)
    const proposals: SizedCommand<Command>[] = []
    while (proposals.length < count) {
      const start = body.position
      const command = body.u8() === 0 ? null : codec.machine.decode(body)
      proposals.push({ command, bytes: body.position - start })
    }
    body.expectEnd()
    const taken = group.accept(id, first, proposals)
    const { term, leader } = group.raft
    respond((writer) => writeProposalAnswer(writer, { term, leader, taken }))
  }

  #begin(group: Group<Command, Reply>, stream: SentStream<Command, Reply>): Transmission<Command, Reply> {
    const quietSinceMs = this.#options.clock.monotonicMs()
    return {
      group,
      stream,
      next: stream.taken,
      open: 0,
      openBytes: 0,
      round: 0,
      quietSinceMs,
      waitUntilMs: 0,
      hasFailed: false,
    }
  }

  #transmit(transmission: Transmission<Command, Reply>): void {
    const { stream } = transmission
    // Ignore a late response to a finished transmission. Another may have begun since.
    if (this.#transmissions.get(stream) !== transmission) return
    while (transmission.open < REQUESTS_OPEN_MAX && !stream.isClosed) {
      const sent = stream.notTaken(transmission.next, REQUEST_COMMANDS_MAX, REQUEST_BYTES_MAX)
      const last = sent.at(-1)
      if (last === undefined) return
      transmission.next = last.place + 1
      transmission.open += 1
      this.#request(transmission, sent)
    }
  }

  #request(transmission: Transmission<Command, Reply>, sent: readonly Sent<Command, Reply>[]): void {
    const { transport, codec, self, incarnation } = this.#options
    const { group, stream, round } = transmission
    const id = { gateway: self, incarnation, term: stream.term, stream: stream.number }
    const first = (sent[0] as Sent<Command, Reply>).place
    const write = (writer: ByteWriter): void => {
      writeProposalHeader(writer, { group: group.id, id, first, count: sent.length })
      for (const { command, sender } of sent) {
        // An abandoned command that is not known to be accepted is sent as an empty position.
        writer.u8(sender.isGone ? 0 : 1)
        if (!sender.isGone) codec.machine.encode(command, writer)
      }
    }
    const bytes = sent.reduce((sum, one) => sum + one.bytes, 0)
    transmission.openBytes += bytes
    transport.request(RequestKind.propose, stream.leader, write, (body) => {
      transmission.openBytes -= bytes
      const isPresent = transmission.round === round
      if (isPresent) transmission.open -= 1
      if (body !== null)
        this.#onAnswer(transmission, isPresent, first + sent.length, readProposalAnswer(body))
      else transmission.hasFailed ||= isPresent
    })
  }

  /** `end`: the position after the request's last command. `isPresent`: no retransmission has happened since. */
  #onAnswer(
    transmission: Transmission<Command, Reply>,
    isPresent: boolean,
    end: number,
    { term, leader, taken }: ProposalAnswer,
  ): void {
    const { group, stream } = transmission
    this.#options.onPeerActive(group.id, term, leader)
    transmission.quietSinceMs = this.#options.clock.monotonicMs()
    // The stream's term has ended or is about to. The local log will show the outcome.
    if (taken.kind === 'refused') return
    if (taken.next > stream.lastPlace + 1) {
      throw new MalformedBytes(
        `the leader accepted positions up to ${taken.next - 1}, of ${stream.lastPlace}`,
      )
    }
    if (taken.closedBy === 'behind') group.pace.fellBehind()
    group.sent.onTaken(stream, taken.next, taken.closedBy === null ? null : failureOf(taken.closedBy))
    // A gap: an earlier request was lost.
    if (isPresent && taken.next < end) this.#repeat(transmission)
    else this.#transmit(transmission)
  }

  /** Retransmits all unacknowledged commands, in order. */
  #repeat(transmission: Transmission<Command, Reply>): void {
    transmission.round += 1
    transmission.open = 0
    transmission.hasFailed = false
    transmission.next = transmission.stream.taken
    transmission.quietSinceMs = this.#options.clock.monotonicMs()
    this.#transmit(transmission)
  }

  #scheduleRepeat(): void {
    if (this.#repeatTimer !== null || this.#transmissions.size === 0) return
    this.#repeatTimer = this.#options.clock.setTimer(REPEAT_POLL_MS, () => {
      this.#repeatTimer = null
      for (const transmission of this.#transmissions.values()) this.#poll(transmission)
      this.#scheduleRepeat()
    })
  }

  #poll(transmission: Transmission<Command, Reply>): void {
    const { group, stream } = transmission
    const { clock, transport, answerTimeoutMs } = this.#options
    const isOver = stream.isClosed || stream.taken > stream.lastPlace || group.raft.term > stream.term
    if (isOver) {
      this.#transmissions.delete(stream)
      return
    }
    const timeoutMs = answerTimeoutMs + transferAllowanceMs(transmission.openBytes)
    const nowMs = clock.monotonicMs()
    const isQuiet = nowMs - transmission.quietSinceMs >= timeoutMs && nowMs >= transmission.waitUntilMs
    const isReachable = group.raft.leader === stream.leader && transport.isConnected(stream.leader)
    if ((transmission.hasFailed || isQuiet) && isReachable) this.#repeat(transmission)
  }
}

class OperationSender<Command, Reply> implements Sender<Reply> {
  readonly #operation: Operation<Command, Reply>
  readonly #attempt: number

  constructor(operation: Operation<Command, Reply>) {
    this.#operation = operation
    this.#attempt = operation.attempt
  }

  get isGone(): boolean {
    return this.#operation.isDone
  }

  reply(reply: Reply): void {
    this.#operation.reply(reply)
  }

  fail(failure: Failure): void {
    this.#operation.failSent(this.#attempt, failure)
  }
}

function failureOf(closedBy: ClosedBy): Failure {
  if (closedBy === 'overloaded') return { kind: 'overloaded' }
  const reason = closedBy === 'behind' ? 'this replica is behind' : 'the group leader is rejecting writes'
  return { kind: 'unhealthy', reason }
}
