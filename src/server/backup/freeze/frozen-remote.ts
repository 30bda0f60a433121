/**
 * Reads the frozen state of a group without a local replica from a node that has one (state-codec.ts).
 *
 * Failure model: a request without a response is retried while the other node may come back. If that node restarted or
 * reports corruption, the backup fails, and the next backup chooses a healthy replica.
 */
import type { ByteReader } from '../../../base/byte-reader.ts'
import type { ByteWriter } from '../../../base/byte-writer.ts'
import type { ByteString } from '../../../base/bytes.ts'
import type { CancelSignal } from '../../../base/cancellation.ts'
import { type StorageError, storageError, toStorageError } from '../../../base/errors/errors.ts'
import type { GroupId, ReplicaId } from '../../../base/ids.ts'
import type { KeyValue } from '../../../base/machine.ts'
import { type Clock, sleep, type Timer } from '../../../env/clock.ts'
import type { ByteStreams } from '../../../replica/stream/byte-streams.ts'
import { readOutcome } from '../../../replica/stream/stream-codec.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import type { Transport } from '../../../replica/transport/transport.ts'
import type { ChangesSince } from '../create/write-group.ts'
import type { RunRecord } from '../objects/run-records.ts'
import type { FrozenReplica } from './frozen-replica.ts'
import { type Contents, decodePages, partOf, Step } from './state-codec.ts'

/** How long to retry while the other node is unreachable. No timeout limits a wait for the copy rate. */
const RETRY_MS = 30_000
const PAUSE_MS = 500
/** The keepalive interval, well below the server's idle timeout (state-server.ts). */
const KEEP_MS = 30_000

type Field = number | ByteString

export type RemoteStateWorld = {
  readonly clock: Clock
  readonly transport: Pick<Transport, 'request' | 'isConnected'>
  readonly streams: ByteStreams
  readonly replicasOf: (group: GroupId) => readonly ReplicaId[]
  readonly isStopping: () => boolean
}

/** Uses the first replica that can freeze its state. Throws the last error if none can. */
export async function freezeRemote(
  world: RemoteStateWorld,
  group: GroupId,
  signal: CancelSignal,
): Promise<FrozenReplica> {
  let failure: StorageError = storageError('groupUnavailable', {
    message: `backup failed: no replica of group ${group} is reachable`,
  })
  for (const replica of world.replicasOf(group).filter((one) => world.transport.isConnected(one))) {
    try {
      const answer = await ask(world, replica, (writer) => {
        writer.u8(Step.freeze)
        writer.varint(group)
      })
      if (answer === null) continue
      return new RemoteState(world, replica, answer, signal)
    } catch (error) {
      failure = toStorageError(error)
    }
  }
  throw failure
}

class RemoteState implements FrozenReplica {
  readonly encoded: string
  readonly digest: string
  readonly #world: RemoteStateWorld
  readonly #server: ReplicaId
  readonly #handle: number
  readonly #signal: CancelSignal
  #pass = 0
  #timer: Timer

  constructor(world: RemoteStateWorld, server: ReplicaId, answer: ByteReader, signal: CancelSignal) {
    this.#signal = signal
    this.#world = world
    this.#server = server
    this.#handle = answer.varint()
    this.encoded = answer.byteString()
    this.digest = answer.byteString()
    this.#timer = this.#keep()
  }

  pages(): AsyncGenerator<readonly KeyValue[]> {
    return this.#read('records') as AsyncGenerator<readonly KeyValue[]>
  }

  readonly changesSince: ChangesSince = async (applied, recordsMax) => {
    const answer = await this.#ask(Step.changes, applied, recordsMax)
    return answer.u8() === 0 ? null : this.#read('changes')
  }

  /** If the request is lost, the server keeps tracking from an earlier state, which only adds keys to the next changes. */
  readonly commit = async (keysMax: number): Promise<void> => {
    const request = (writer: ByteWriter): void => this.#write(writer, Step.commit, keysMax)
    await ask(this.#world, this.#server, request).catch(() => undefined)
  }

  async assertSound(): Promise<void> {
    await this.#ask(Step.check)
  }

  /** Asks the server to close the state. If the request is lost, the server closes it after its idle timeout. */
  async close(): Promise<void> {
    this.#timer.cancel()
    await ask(this.#world, this.#server, (writer) => this.#write(writer, Step.close)).catch(() => undefined)
  }

  /** Numbers the pass when its first page is requested, because the server ends all passes with a lower number. */
  async *#read(contents: Contents): AsyncGenerator<readonly RunRecord[]> {
    const options = { part: partOf(++this.#pass, contents), retryMs: RETRY_MS, signal: this.#signal }
    yield* decodePages(this.#world.streams.read(this.#server, this.#handle, options))
    // The states of all groups stay open until the backup ends, and each would hold a window of bytes. If this request is lost, one does.
    const request = (writer: ByteWriter): void => this.#write(writer, Step.received, options.part)
    this.#world.transport.request(RequestKind.frozenState, this.#server, request, () => {})
  }

  #keep(): Timer {
    return this.#world.clock.setTimer(KEEP_MS, () => {
      this.#timer = this.#keep()
      // Ignore errors here, because the next read reports them.
      ask(this.#world, this.#server, (writer) => this.#write(writer, Step.check)).catch(() => undefined)
    })
  }

  async #ask(step: number, ...fields: readonly Field[]): Promise<ByteReader> {
    for (let attempt = 1; attempt <= RETRY_MS / PAUSE_MS; attempt++) {
      const answer = await ask(this.#world, this.#server, (writer) => this.#write(writer, step, ...fields))
      if (answer !== null) return answer
      if (this.#world.isStopping()) throw storageError('cancelled', { message: 'the node is stopping' })
      await sleep(this.#world.clock, PAUSE_MS)
    }
    throw storageError('groupUnavailable', {
      message: `replica ${this.#server}, the source of a group for this backup, is unreachable`,
    })
  }

  #write(writer: ByteWriter, step: number, ...fields: readonly Field[]): void {
    writer.u8(step)
    writer.varint(this.#handle)
    for (const field of fields)
      if (typeof field === 'number') writer.varint(field)
      else writer.byteString(field)
  }
}

/** Returns null if there was no response, and throws if the response is an error. */
function ask(
  { transport }: RemoteStateWorld,
  to: ReplicaId,
  write: (writer: ByteWriter) => void,
): Promise<ByteReader | null> {
  const answer = new Promise<ByteReader | null>((resolve) => {
    transport.request(RequestKind.frozenState, to, write, resolve)
  })
  return answer.then((body) => (body === null ? null : readOutcome(body)))
}
