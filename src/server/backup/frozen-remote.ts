/**
 * Reads the frozen state of a group without a local replica from a node that has one (state-codec.ts).
 *
 * Failure model: a request without a response is retried while the other node may come back. If that node restarted or
 * reports corruption, the backup fails, and the next backup chooses a healthy replica.
 */
import type { ByteReader } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import type { ByteString } from '../../base/bytes.ts'
import { type StorageError, storageError, toStorageError } from '../../base/errors/errors.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { KeyValue } from '../../base/machine.ts'
import { type Clock, sleep, type Timer } from '../../env/clock.ts'
import { RequestKind } from '../../replica/transport/request-kinds.ts'
import type { Transport } from '../../replica/transport/transport.ts'
import type { ChangesSince } from '../../storage/backup/write-group.ts'
import type { FrozenState } from './frozen-state.ts'
import { readChanged, readOutcome, readPage, Step } from './state-codec.ts'

const ANSWER_ATTEMPTS_MAX = 60
const PAUSE_MS = 500
/** The keepalive interval, well below the server's idle timeout (state-server.ts). */
const KEEP_MS = 30_000

type Field = number | ByteString

export type RemoteStateWorld = {
  readonly clock: Clock
  readonly transport: Pick<Transport, 'request' | 'isConnected'>
  readonly replicasOf: (group: GroupId) => readonly ReplicaId[]
  readonly isStopping: () => boolean
  /** Whether the cluster version allows requests for tracked changes. */
  readonly asksForChanges: () => boolean
}

/** Uses the first replica that can freeze its state. Throws the last error if none can. */
export async function freezeRemote(world: RemoteStateWorld, group: GroupId): Promise<FrozenState> {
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
      return new RemoteState(world, replica, answer)
    } catch (error) {
      failure = toStorageError(error)
    }
  }
  throw failure
}

class RemoteState implements FrozenState {
  readonly encoded: string
  readonly digest: string
  readonly #world: RemoteStateWorld
  readonly #server: ReplicaId
  readonly #number: number
  #pass = 0
  #timer: Timer

  constructor(world: RemoteStateWorld, server: ReplicaId, answer: ByteReader) {
    this.#world = world
    this.#server = server
    this.#number = answer.varint()
    this.encoded = answer.byteString()
    this.digest = answer.byteString()
    this.#timer = this.#keep()
  }

  pages(): AsyncGenerator<readonly KeyValue[]> {
    return this.#read(Step.page, readPage)
  }

  readonly changesSince: ChangesSince = async (applied, recordsMax) => {
    if (!this.#world.asksForChanges()) return null
    const answer = await this.#ask(Step.changes, applied, recordsMax)
    return answer.u8() === 0 ? null : this.#read(Step.changed, readChanged)
  }

  /** If the request is lost, the server keeps tracking from an earlier state, which only adds keys to the next changes. */
  readonly commit = async (records: number): Promise<void> => {
    if (!this.#world.asksForChanges()) return
    const request = (writer: ByteWriter): void => this.#write(writer, Step.commit, records)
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

  /** Prefetches the next page while the caller processes the current one. */
  async *#read<Item>(
    step: number,
    decode: (answer: ByteReader) => readonly Item[],
  ): AsyncGenerator<readonly Item[]> {
    this.#pass += 1
    const pass = this.#pass
    let reading = this.#ask(step, pass, 0).then(decode)
    for (let next = 1; ; next++) {
      const records = await reading
      if (records.length === 0) return
      reading = this.#ask(step, pass, next).then(decode)
      // Avoid an unhandled rejection. The error is thrown when the promise is awaited.
      reading.catch(() => undefined)
      yield records
    }
  }

  #keep(): Timer {
    return this.#world.clock.setTimer(KEEP_MS, () => {
      this.#timer = this.#keep()
      // Ignore errors here, because the next read reports them.
      ask(this.#world, this.#server, (writer) => this.#write(writer, Step.check)).catch(() => undefined)
    })
  }

  async #ask(step: number, ...fields: readonly Field[]): Promise<ByteReader> {
    for (let attempt = 1; attempt <= ANSWER_ATTEMPTS_MAX; attempt++) {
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
    writer.varint(this.#number)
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
