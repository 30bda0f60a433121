/** A request to a peer with a timeout. */
import type { ByteReader } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import type { ReplicaId } from '../../base/ids.ts'
import type { Clock } from '../../env/clock.ts'
import type { Transport } from './transport.ts'

export type TimedRequest<Result> = {
  readonly kind: number
  readonly write: (writer: ByteWriter) => void
  /** `body` is null if the request was rejected or its connection closed. */
  readonly read: (body: ByteReader | null) => Result
  readonly timeoutMs: number
  readonly timeoutResult: Result
}

/** If `read` throws, the transport handles the malformed response and the request times out. */
export function timedRequest<Result>(
  { transport, clock }: { readonly transport: Pick<Transport, 'request'>; readonly clock: Clock },
  to: ReplicaId,
  { kind, write, read, timeoutMs, timeoutResult }: TimedRequest<Result>,
): Promise<Result> {
  return new Promise((resolve) => {
    const timer = clock.setTimer(timeoutMs, () => resolve(timeoutResult))
    transport.request(kind, to, write, (body) => {
      resolve(read(body))
      timer.cancel()
    })
  })
}
