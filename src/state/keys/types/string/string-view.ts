/** Helpers for bitmaps and HyperLogLogs, which are strings that their commands read and write as bytes. */
import { Buffer } from 'node:buffer'
import type { ByteString } from '../../../../base/bytes.ts'
import type { CommandDocs, CommandFlag, KeyPositions } from '../../command-info.ts'
import type { KvCommandSpec, KvExecutor } from '../../command-spec.ts'

type Row = {
  readonly name: string
  readonly arity: number
  readonly flags: readonly CommandFlag[]
  /** The positions of the keys. By default, the first argument is the only key. */
  readonly keys?: KeyPositions
} & Omit<CommandDocs, 'group'>

export function stringViewCommand(
  group: 'bitmap' | 'hyperloglog',
  row: Row,
  execute: KvExecutor,
): KvCommandSpec {
  const { name, arity, flags, keys = { first: 1, last: 1, step: 1 }, ...docs } = row
  return {
    info: { name, arity, flags, keys, categories: [`@${group}`], docs: { ...docs, group } },
    execute,
  }
}

/** A copy, padded with zeros to `length`. It starts at offset 0 of its own memory, so it can be read as words. */
export function paddedBytes(value: ByteString, length: number): Buffer {
  const bytes = Buffer.alloc(length)
  bytes.write(value, 'latin1')
  return bytes
}

/** Overwrites `value` with `part` from byte `at`. If `value` is shorter than `at`, it is first padded with zeros. */
export function withBytes(value: ByteString, at: number, part: ByteString): ByteString {
  return value.slice(0, at).padEnd(at, '\0') + part + value.slice(at + part.length)
}
