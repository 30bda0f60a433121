import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ReplyParser } from './resp-parser.ts'

test('heartbeats and the parts of a large reply signal a backlog, but a small reply that is split does not', () => {
  const signalsOf = (...chunks: string[]): number => {
    const parser = new ReplyParser(() => {})
    for (const chunk of chunks) parser.receive(Buffer.from(chunk))
    return parser.backlogSignals
  }
  assert.equal(signalsOf('*2\r\n', ':0\r', '\n$5\r\nhe', 'l', 'lo\r\n'), 0)
  assert.equal(signalsOf('>0\r\n'), 1)
  assert.equal(signalsOf('$9000\r\n', 'x'.repeat(1_400), 'x'.repeat(1_400)), 2)
})
