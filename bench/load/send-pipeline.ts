/** Sends one pipeline of large requests, and counts the replies without decoding them. */
import assert from 'node:assert/strict'
import { connect } from 'node:net'
import { ReplyCounter } from '../../src/drills/bench/reply-counter.ts'
import type { Endpoint } from '../../test/faults/nemesis/node-process.ts'

export type Answered = {
  readonly milliseconds: number
  readonly bytes: number
  readonly error: string | null
}

/** Sends the requests as one pipeline on a new connection, and reads all replies. */
export function send(
  { host, port }: Endpoint,
  requests: readonly (readonly string[])[],
  limitMs = 300_000,
): Promise<Answered> {
  const bytes = Buffer.concat(requests.map(formatRequest))
  const counter = new ReplyCounter()
  let replies = 0
  let received = 0
  return new Promise((resolve, reject) => {
    const beginMs = performance.now()
    const socket = connect({ host, port, noDelay: true }, () => socket.write(bytes))
    const timer = setTimeout(() => socket.destroy(new Error(`no answer within ${limitMs} ms`)), limitMs)
    socket.on('data', (chunk: Buffer) => {
      received += chunk.length
      replies += counter.receive(chunk, chunk.length)
      if (replies < requests.length) return
      assert.equal(replies, requests.length)
      socket.destroy()
      resolve({ milliseconds: performance.now() - beginMs, bytes: received, error: counter.firstError })
    })
    socket.on('error', reject)
    socket.on('close', () => {
      clearTimeout(timer)
      reject(new Error('the server closed the connection'))
    })
  })
}

function formatRequest(words: readonly string[]): Buffer {
  const parts = [`*${words.length}\r\n`]
  for (const word of words) parts.push(`$${word.length}\r\n${word}\r\n`)
  return Buffer.from(parts.join(''), 'latin1')
}
