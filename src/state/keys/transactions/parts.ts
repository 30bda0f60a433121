/**
 * A large command as a sequence of small parts (docs/internals/design/large-commands.md). Each part runs on the staged
 * writes of the earlier ones, and the event loop may run between two parts. All parts take effect together, or none.
 */
import type { ByteString } from '../../../base/bytes.ts'
import type { Reply } from '../reply.ts'
import type { KvTransaction } from '../transaction.ts'

/** Like a `KvExecutor`, a part runs again after a cache miss. An error reply ends the whole command with that error. */
export type Part = (transaction: KvTransaction) => Reply | undefined

/** Yields a part and receives its reply, or yields null to pause a long computation. */
export type Parts<Result = Reply> = Generator<Part | null, Result, Reply>

/** Returns null if the command is small enough to run without splitting. `args[0]` is the name; the arity was checked. */
export type Splitter = (args: readonly ByteString[]) => Parts | null

/** The number of elements per part. It affects revisions and page boundaries, so changing it requires a new cluster version. */
export const PART_ELEMENTS = 1_000

export function* chunksOf<Item>(
  items: Iterable<Item>,
  size: number = PART_ELEMENTS,
): Generator<Item[], void> {
  let chunk: Item[] = []
  for (const item of items) {
    if (chunk.push(item) < size) continue
    yield chunk
    chunk = []
  }
  if (chunk.length > 0) yield chunk
}
