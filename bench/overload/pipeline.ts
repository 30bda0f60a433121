/** A raw RESP client for pipelines too long to hold as promises. It understands simple and bulk replies only. */
import type { Buffer } from 'node:buffer'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { encodeRequest } from '../../test/compatibility/differential/resp-request.ts'
import type { Endpoint } from '../../test/faults/nemesis/node-process.ts'

const CHUNK_BYTES = 64 * 1024
const BULK = '$'

export type Pipeline = {
  readonly count: number
  readonly command: (index: number) => readonly string[]
  /** The reply's first line: `+OK`, `:7`, or `$1024` for a bulk string. */
  readonly expected: (index: number) => string
  /** Writes every command before it reads any reply, as redis-py does. */
  readonly writesFirst?: boolean
}

/** Resolves with a description of each kind of unexpected reply; empty if there was none. */
export async function runPipeline(endpoint: Endpoint, pipeline: Pipeline): Promise<string[]> {
  const socket = connect(endpoint)
  const wrong = new Map<string, number>()
  const note = (what: string): unknown => wrong.set(what, (wrong.get(what) ?? 0) + 1)
  socket.on('error', (error) => note(error.message))
  try {
    const written = writeAll(socket, pipeline).catch(() => note('the pipeline was not sent completely'))
    if (pipeline.writesFirst === true) await written
    const received = await readAll(socket, pipeline, note)
    if (received < pipeline.count) note(`the connection closed after ${received} replies`)
  } finally {
    socket.destroy()
  }
  return [...wrong].map(([what, count]) => `${count} × ${what}`)
}

async function writeAll(socket: Socket, { count, command }: Pipeline): Promise<void> {
  for (let index = 0; index < count;) {
    let chunk = ''
    while (index < count && chunk.length < CHUNK_BYTES) chunk += encodeRequest(command(index++))
    if (!socket.write(chunk, 'latin1')) await once(socket, 'drain')
  }
}

function readAll(socket: Socket, pipeline: Pipeline, note: (what: string) => void): Promise<number> {
  let [received, skip, line] = [0, 0, '']
  return new Promise((resolve) => {
    if (socket.destroyed) resolve(0)
    socket.on('close', () => resolve(received))
    socket.on('data', (chunk: Buffer) => {
      for (let at = 0; at < chunk.length;) {
        if (skip > 0) {
          const skipped = Math.min(skip, chunk.length - at)
          at += skipped
          skip -= skipped
          if (skip === 0) received++
          continue
        }
        const end = chunk.indexOf('\n', at)
        line += chunk.toString('latin1', at, end < 0 ? chunk.length : end)
        if (end < 0) break
        at = end + 1
        const reply = line.trimEnd()
        line = ''
        if (reply !== pipeline.expected(received))
          note(reply.startsWith('-') ? reply.slice(0, 100) : 'a wrong value')
        if (reply.startsWith(BULK) && reply !== '$-1') skip = Number(reply.slice(1)) + 2
        else received++
      }
      if (received === pipeline.count) resolve(received)
    })
  })
}
