/** Reads a streamed response body. An abort destroys the stream and its connection. */
import { Buffer } from 'node:buffer'
import { addAbortSignal, type Readable } from 'node:stream'
import type { OnBytes } from './endpoint-guard.ts'

export async function readBody(body: Readable, signal: AbortSignal, onBytes: OnBytes): Promise<Buffer> {
  const chunks: Uint8Array[] = []
  for await (const chunk of addAbortSignal(signal, body) as AsyncIterable<Uint8Array>) {
    chunks.push(chunk)
    onBytes(chunk.length)
  }
  return Buffer.concat(chunks)
}
