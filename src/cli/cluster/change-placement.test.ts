import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { test } from 'node:test'
import { changePlacement } from './change-placement.ts'

const BEFORE = [
  { group: 1, slots: [[0, 16_383]] },
  { group: 2, slots: [] },
]
const AFTER = [
  { group: 1, slots: [[0, 8_191]] },
  { group: 2, slots: [[8_192, 16_383]] },
]
const MOVE = { number: 1, first: 8_192, last: 16_383, from: 1, to: 2, isCancelled: false, sentBytes: null }

for (const [outcome, groups, code, message] of [
  ['completed', AFTER, 0, /slot migration finished/],
  ['abandoned', BEFORE, 1, /migration incomplete/],
] as const)
  test(`rebalance --wait exits with ${code} when a move of key slots is ${outcome}`, async () => {
    const replies = [
      { groups: BEFORE, moves: [MOVE] },
      { groups, moves: [] },
    ]
    await using node = createServer((socket) =>
      socket.once('data', () =>
        socket.end(`+${JSON.stringify({ configuration: 1, ...replies.shift() })}\r\n`),
      ),
    )
    await once(node.listen(0, '127.0.0.1'), 'listening')
    let output = ''
    const write = (text: string) => {
      output += text
    }
    const context = { environment: {}, processId: 1, write, writeError: write, exit: () => assert.fail() }
    const redis = `127.0.0.1:${(node.address() as AddressInfo).port}`
    assert.equal(await changePlacement(['REBALANCE'], { redis, wait: true }, context), code, output)
    assert.match(output, message)
  })
