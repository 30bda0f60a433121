/** What a process without the password can try on the peer port of a test's own node. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { once } from 'node:events'
import { connect } from 'node:net'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { FrameSplitter, FrameType, makeFrame } from '../../../src/replica/transport/frame.ts'
import { PROTOCOL_VERSION } from '../../../src/replica/transport/peer-connection.ts'
import { RequestKind } from '../../../src/replica/transport/request-kinds.ts'
import { ANY_PORTS, runHoldfast, temporaryDirectory } from '../holdfast-process.ts'

/** Sends a hello without a proof, as release 0.11 does, and asks for the node's report. Returns whether the node answers. */
export async function answersWithoutProof(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1')
  const splitter = new FrameSplitter()
  const outcome = Promise.withResolvers<boolean>()
  await once(socket, 'connect')
  socket.on('error', () => outcome.resolve(false)).on('close', () => outcome.resolve(false))
  socket.on('data', (chunk: Buffer) =>
    splitter.feed(chunk, ({ type }) => type === FrameType.response && outcome.resolve(true)),
  )
  socket.write(
    makeFrame(FrameType.hello, (writer) => {
      writer.raw(Buffer.of(PROTOCOL_VERSION, 0, 0, 1))
      for (const text of ['stranger', '127.0.0.1']) writer.byteString(text)
      writer.u16(1)
      writer.u64(Date.now())
    }),
  )
  socket.write(makeFrame(FrameType.request, (writer) => writer.raw(Buffer.of(1, RequestKind.report))))
  return outcome.promise.finally(() => socket.destroy())
}

export async function assertJoinRefused(
  t: TestContext,
  port: number,
  ...flags: readonly string[]
): Promise<void> {
  const directory = join(await temporaryDirectory(t), 'stranger')
  const words = ['start', '--data-dir', directory, ...ANY_PORTS, `--join=127.0.0.1:${port}`, ...flags]
  const { code, err } = await runHoldfast(t, words)
  assert.notEqual(code, 0)
  assert.match(err, /different passwords.*Start this node with the password of the cluster/s)
}
