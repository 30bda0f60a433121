/**
 * Combines consecutive adds to one queue into one command, so that the node rewrites the queue's key record once for all of
 * them. A batch is sent at the end of the current tick, or before the handle's next call, which keeps the call order.
 */
import type { ByteString } from '../../base/bytes.ts'
import { isError, type Reply } from '../../state/keys/reply.ts'
import type { Transport } from '../transport.ts'
import { BATCH_JOBS } from './queue-calls.ts'

const BATCH_BYTES = 256 * 1024

type Batch = PromiseWithResolvers<Reply> & { readonly args: ByteString[]; count: number; bytes: number }

export type BatchingTransport = Transport & {
  /** Adds one job to the open batch, and resolves with its reply. `command` is a QADD or QENQUEUE of that job. */
  addJob(command: readonly ByteString[]): Promise<Reply>
}

export class AddBatches {
  readonly #send: (words: ByteString[]) => Promise<Reply>
  #open: Batch | null = null

  constructor(send: (words: ByteString[]) => Promise<Reply>) {
    this.#send = send
  }

  /** Sends the open batch. Call it before any other call of the handle. */
  readonly flush = (): void => {
    const open = this.#open
    this.#open = null
    open?.resolve(this.#send(open.args))
  }

  async add([name = '', key = '', ...job]: readonly ByteString[]): Promise<Reply> {
    const bytes = job.reduce((sum, { length }) => sum + length, 0)
    const open = this.#open
    const fits = open !== null && open.count < BATCH_JOBS && open.bytes + bytes <= BATCH_BYTES
    if (!fits || open.args[0] !== name || open.args[1] !== key) this.flush()
    if (this.#open === null) process.nextTick(this.flush)
    else this.#open.args.push('job')
    this.#open ??= { ...Promise.withResolvers<Reply>(), args: [name, key], count: 0, bytes: 0 }
    const [batch, position] = [this.#open, this.#open.count++]
    batch.args.push(...job)
    batch.bytes += bytes
    const reply = await batch.promise
    return batch.count === 1 || isError(reply) ? reply : ((reply as Reply[])[position] as Reply)
  }
}
