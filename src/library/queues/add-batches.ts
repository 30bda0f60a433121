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

export function batchAdds(transport: Transport): BatchingTransport {
  let open: Batch | null = null
  const flush = (): void => {
    open?.resolve(transport.call('command', open.args))
    open = null
  }
  const flushed = (): Transport => {
    flush()
    return transport
  }
  return {
    env: transport.env,
    call: (operation, ...args) => flushed().call(operation, ...args),
    attempt: (args, keepsWaiting) =>
      flushed().attempt?.(args, keepsWaiting) ?? transport.call('command', args),
    wait: (args, signal) => transport.wait(args, signal),
    subscribe: (request, signal) => transport.subscribe(request, signal),
    close: () => flushed().close(),
    async addJob([name = '', key = '', ...job]) {
      const bytes = job.reduce((sum, { length }) => sum + length, 0)
      if (
        open?.args[0] !== name ||
        open.args[1] !== key ||
        open.count === BATCH_JOBS ||
        open.bytes + bytes > BATCH_BYTES
      )
        flush()
      if (open === null) process.nextTick(flush)
      else open.args.push('job')
      open ??= { ...Promise.withResolvers<Reply>(), args: [name, key], count: 0, bytes: 0 }
      const [batch, position] = [open, open.count++]
      batch.args.push(...job)
      batch.bytes += bytes
      const reply = await batch.promise
      return batch.count === 1 || isError(reply) ? reply : ((reply as Reply[])[position] as Reply)
    },
  }
}
