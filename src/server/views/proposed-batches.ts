/**
 * A round encodes its record batches beside the view, and the view receives the same bytes once the shard has applied them.
 * The view therefore keeps the decoded form of these batches, and need not decode them again.
 *
 * A view must depend only on the log, but a proposed command may be refused or lost. So a kept batch stands in only for a record
 * with exactly its bytes. Any other record is decoded, as on a follower or after a restart.
 */

import type { ByteString } from '../../base/bytes.ts'
import type { RecordBatch } from '../../state/tables/columns/record-batch.ts'

/** Decoding copies no values, so it takes a negligible share of a larger write. */
const KEPT_BYTES_MAX = 64 * 1024

/** The batches that rounds have built for one shard, oldest first. */
export class ProposedBatches {
  readonly #kept: { readonly bytes: ByteString; readonly batch: RecordBatch }[] = []
  #encodedBytes = 0

  /** The encodings, and about as much again for their columns. */
  get memoryBytes(): number {
    return 2 * this.#encodedBytes
  }

  /** `bytes` must be the encoding of `batch`, whose columns must not change afterwards. */
  keep(bytes: ByteString, batch: RecordBatch): void {
    if (this.#encodedBytes + bytes.length > KEPT_BYTES_MAX) return
    this.#kept.push({ bytes, batch })
    this.#encodedBytes += bytes.length
  }

  /** Returns the batch with this encoding, or null. A shard applies commands in order, so the batches before it are discarded. */
  take(bytes: ByteString): RecordBatch | null {
    for (let kept = this.#kept.shift(); kept !== undefined; kept = this.#kept.shift()) {
      this.#encodedBytes -= kept.bytes.length
      if (kept.bytes === bytes) return kept.batch
    }
    return null
  }

  clear(): void {
    this.#kept.length = 0
    this.#encodedBytes = 0
  }
}
