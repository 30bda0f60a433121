import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { makeGroupId } from '../../base/ids.ts'
import type { KvCommand } from './command.ts'
import { decodeCommand, encodeCommand } from './command-codec.ts'
import { VALUE_BYTES_MAX, withValueLimit } from './value-limit.ts'

const SET: KvCommand = { kind: 'client', args: ['set', 'k', 'v'], session: null }
const EXEC: KvCommand = { kind: 'transaction', watches: [], commands: [['set', 'k', 'v']], session: null }

test('a write carries its value size limit only if it is not the default', () => {
  for (const command of [SET, EXEC]) {
    assert.equal(withValueLimit(command, VALUE_BYTES_MAX), command)
    assert.deepEqual(withValueLimit(command, 1_024), { ...command, maxValueBytes: 1_024 })
  }
})

test('limited writes and requireVersion survive the codec, and malformed limits are rejected', () => {
  const limited = [SET, EXEC].map((command) => withValueLimit(command, 1_024))
  for (const command of [...limited, { kind: 'requireVersion', version: 2 } as const]) {
    const writer = new ByteWriter()
    encodeCommand(command, writer)
    assert.deepEqual(decodeCommand(new ByteReader(writer.takeBytes())), command)
  }
  for (const bytes of ['\x0d\x00\x01\x01\x00', '\x0d\x01\x03', '\x0d\x01\x0d\x01\x01\x01\x00'])
    assert.throws(() => decodeCommand(new ByteReader(Buffer.from(bytes, 'latin1'))), MalformedBytes)
})

test('a transaction of more than 16,384 commands or watches survives the codec', () => {
  const sized = (commands: number, watches: number): KvCommand => ({
    ...EXEC,
    commands: Array.from({ length: commands }, () => ['incr', 'k']),
    watches: Array.from({ length: watches }, (_, at) => ({ key: `k${at}`, revision: 1 })),
  })
  for (const command of [sized(16_385, 0), sized(1, 16_385)]) {
    const writer = new ByteWriter()
    encodeCommand(command, writer)
    assert.deepEqual(decodeCommand(new ByteReader(writer.takeBytes())), command)
  }
})

test('the recovery of a group survives the codec', () => {
  const disowned = [{ first: 1, last: 2, peer: makeGroupId(3) }]
  const command: KvCommand = { kind: 'recoverGroup', revision: 2 ** 52, disowned, founded: [[0, 9]] }
  const writer = new ByteWriter()
  encodeCommand(command, writer)
  assert.deepEqual(decodeCommand(new ByteReader(writer.takeBytes())), command)
})
