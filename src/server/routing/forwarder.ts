/**
 * Forwards operations to the node that can execute them, and executes those that other nodes forward here. Operations
 * for one node and group in one event loop iteration share a request, which is answered once all are done; they usually
 * share a log entry. Reads and writes use separate requests, so a slow read delays no write.
 *
 * Failure model: if the connection closes or a response is malformed, the outcome of the whole request is unknown. This
 * layer does not retry.
 */
import { type ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import { type GroupId, makeGroupId, type ReplicaId } from '../../base/ids.ts'
import type { Clock } from '../../env/clock.ts'
import type { Responder } from '../../replica/common/outcome.ts'
import type { Group } from '../../replica/group/group.ts'
import { RequestKind } from '../../replica/transport/request-kinds.ts'
import type { Respond, Transport } from '../../replica/transport/transport.ts'
import { batchEnd } from '../../replica/write/batch-end.ts'
import type { MachineCodec } from './forward-codec.ts'
import {
  type Answer,
  type ForwardHeader,
  readAnswers,
  readRequestHeader,
  writeAnswers,
  writeRequestHeader,
} from './forward-codec.ts'
import type { Operation } from './operation.ts'

/** The limit on writes per request. A larger batch is split into several requests. */
const REQUEST_WRITES_MAX = 1_024
/** The limit on reads per request. It is lower than for writes, because each read waits for the slowest one in its request. */
const REQUEST_READS_MAX = 64
const REQUEST_BYTES_MAX = 4 * 1024 * 1024
/** Separates the read lanes of different gateways. A collision only orders unrelated reads. */
const LANES_PER_NODE = 2 ** 32

export type ForwarderOptions<Command, Reply> = {
  readonly clock: Clock
  readonly transport: Pick<Transport, 'request'>
  readonly codec: MachineCodec<Command, Reply>
  readonly localGroup: (group: GroupId) => Group<Command, Reply> | null
  /** Absent if the commands have no session tags (pending-writes.ts). */
  readonly pending?: {
    join(header: ForwardHeader, command: Command, responder: Responder<Reply>): Responder<Reply> | null
  }
  /** Receives the term and leader that the responding node reported. */
  readonly onPeerActive: (group: GroupId, term: number, leader: ReplicaId | null) => void
}

type Batch<Command, Reply> = {
  readonly to: ReplicaId
  readonly header: ForwardHeader
  readonly operations: Operation<Command, Reply>[]
}

export class Forwarder<Command, Reply> {
  readonly #options: ForwarderOptions<Command, Reply>
  #pending: Batch<Command, Reply>[] = []

  constructor(options: ForwarderOptions<Command, Reply>) {
    this.#options = options
  }

  /** Sends to `operation.sentTo`, with the term `operation.sentTerm`. */
  send(operation: Operation<Command, Reply>): void {
    const { group, isWrite, sentTo, sentTerm } = operation
    if (this.#pending.length === 0) this.#options.clock.endOfTurn(() => this.#flush())
    const known = this.#pending.find(
      ({ to, header }) =>
        to === sentTo && header.group === group && header.isWrite === isWrite && header.term === sentTerm,
    )
    if (known !== undefined) known.operations.push(operation)
    else {
      const header = { group, isWrite, term: sentTerm }
      this.#pending.push({ to: sentTo as ReplicaId, header, operations: [operation] })
    }
  }

  #flush(): void {
    const batches = this.#pending
    this.#pending = []
    for (const { to, header, operations } of batches) {
      const countMax = header.isWrite ? REQUEST_WRITES_MAX : REQUEST_READS_MAX
      for (let from = 0; from < operations.length;) {
        const end = batchEnd(operations, from, countMax, REQUEST_BYTES_MAX)
        this.#request(to, header, operations.slice(from, end))
        from = end
      }
    }
  }

  #request(to: ReplicaId, header: ForwardHeader, operations: readonly Operation<Command, Reply>[]): void {
    const { codec, transport } = this.#options
    const attempts = operations.map((operation) => operation.attempt)
    const write = (writer: ByteWriter): void => {
      writeRequestHeader(writer, header, operations.length)
      for (const { command } of operations) codec.machine.encode(command, writer)
      if (!header.isWrite) for (const { readLane = 0 } of operations) writer.varint(readLane)
    }
    const failAll = (): void => {
      operations.forEach((operation, at) => operation.failSent(attempts[at] as number, { kind: 'unknown' }))
    }
    transport.request(RequestKind.forward, to, write, (body) => {
      if (body === null) {
        failAll()
        return
      }
      try {
        const { term, leader, answers } = readAnswers(body, operations.length, codec.decodeReply)
        this.#options.onPeerActive(header.group, term, leader)
        operations.forEach((operation, at) => settle(operation, attempts[at] as number, answers[at]))
      } catch (error) {
        if (error instanceof MalformedBytes) failAll()
        throw error
      }
    })
  }

  /** Executes a request from another node's forwarder. */
  serve(from: ReplicaId | null, body: ByteReader, respond: Respond): void {
    const { header, count } = readRequestHeader(body)
    const { isWrite, term } = header
    const limit = isWrite ? REQUEST_WRITES_MAX : REQUEST_READS_MAX
    if (count === 0 || count > limit) throw new MalformedBytes(`forwarded ${count} commands`)
    const group = this.#options.localGroup(makeGroupId(header.group))
    if (group === null) {
      respond(null)
      return
    }
    const { pending } = this.#options
    const { machine, encodeReply } = this.#options.codec
    const answers: (Answer<Reply> | null)[] = new Array(count).fill(null)
    let open = count
    const answer = (at: number, outcome: Answer<Reply>): void => {
      answers[at] = outcome
      open -= 1
      if (open > 0) return
      const { raft } = group
      respond((writer) =>
        writeAnswers(writer, raft.term, raft.leader, answers as readonly Answer<Reply>[], encodeReply),
      )
    }
    // Either all writes are proposed in the term that the sender knew, or none is: see write-lane.ts.
    const isDeposed = isWrite && term !== group.raft.term
    const commands = answers.map(() => {
      const start = body.position
      return { command: machine.decode(body), bytes: body.position - start }
    })
    for (const [at, { command, bytes }] of commands.entries()) {
      if (isDeposed) {
        answer(at, { kind: 'notLeader', leader: group.raft.leader })
        continue
      }
      const lane = body.remaining > 0 ? body.varint() : 0
      const responder = {
        readLane: lane === 0 ? undefined : (from ?? 0) * LANES_PER_NODE + lane,
        reply: (reply: Reply): void => answer(at, { kind: 'reply', reply }),
        fail: (failure: Exclude<Answer<Reply>, { kind: 'reply' | 'replyTooLarge' }>): void =>
          answer(at, failure),
      }
      if (isWrite) {
        const shared = pending === undefined ? responder : pending.join(header, command, responder)
        if (shared !== null) group.propose(command, bytes, shared)
      } else group.query(command, responder)
    }
  }
}

function settle<Command, Reply>(
  operation: Operation<Command, Reply>,
  attempt: number,
  answer: Answer<Reply> | undefined,
): void {
  if (answer === undefined) throw new MalformedBytes('a forwarded command got no response')
  if (answer.kind === 'reply') operation.reply(answer.reply)
  else if (answer.kind === 'replyTooLarge') operation.giveUp(operation.isWrite ? { kind: 'unknown' } : answer)
  else operation.failSent(attempt, answer)
}
