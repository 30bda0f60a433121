import assert from 'node:assert/strict'
import { test } from 'node:test'
import { rdbCompressed, rdbLength, seal } from '../../../../test/faults/fuzz/dump-corpus.ts'
import { COMMAND_WRITE_BYTES_MAX } from '../../../base/machine.ts'
import { error } from '../reply.ts'
import { dumpFunctions, readFunctionDump } from './function-dump.ts'

const TOO_LARGE = error('ERR the libraries in the payload exceed the size limit')

test('plain and compressed sources are read', () => {
  assert.deepEqual(readFunctionDump(dumpFunctions(['one', '']), 100), ['one', ''])
  assert.deepEqual(readFunctionDump(seal(`\xf5${rdbCompressed('a'.repeat(100))}`), 100), ['a'.repeat(100)])
})

test('the limit on decompressed bytes applies to all libraries together', () => {
  const declaredOnly = `\xf5\xc3\0${rdbLength(COMMAND_WRITE_BYTES_MAX)}`
  const payload = seal(`\xf5${rdbCompressed('a')}${declaredOnly}`)
  assert.deepEqual(readFunctionDump(payload, COMMAND_WRITE_BYTES_MAX), TOO_LARGE)
})

test('the number of libraries is limited', () => {
  assert.deepEqual(readFunctionDump(seal('\xf5\0'.repeat(65_537)), 100), TOO_LARGE)
})
