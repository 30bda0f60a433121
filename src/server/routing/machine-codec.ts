/** A state machine and its reply codec, which are needed to forward commands to another node. */
import type { ByteReader } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import type { Machine } from '../../base/machine.ts'

export type MachineCodec<Command, Reply> = {
  readonly machine: Machine<Command, Reply>
  readonly encodeReply: (reply: Reply, writer: ByteWriter) => void
  readonly decodeReply: (reader: ByteReader) => Reply
}
