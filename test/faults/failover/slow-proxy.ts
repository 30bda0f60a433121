/** A TCP proxy on the loopback interface that can delay replies, to make one host slow. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import type { TestContext } from 'node:test'

export type SlowProxy = {
  readonly address: string
  setDelay(delayMs: number): void
  /** The open connections drop all replies from now on. New ones work. */
  silence(): void
  /** Closes new connections at once. */
  setRefusing(isRefusing: boolean): void
}

export async function startSlowProxy(t: TestContext, port: number): Promise<SlowProxy> {
  let delayMs = 0
  let isRefusing = false
  const sockets = new Set<Socket>()
  const server = createServer({ noDelay: true }, (client) => {
    if (isRefusing) {
      client.destroy()
      return
    }
    const upstream = connect({ host: '127.0.0.1', port, noDelay: true })
    const end = (): void => {
      for (const socket of [client, upstream]) sockets.delete(socket.destroy())
    }
    for (const socket of [client, upstream]) sockets.add(socket.on('error', end).on('close', end))
    client.pipe(upstream)
    // Chained, so that a change of the delay cannot reorder bytes.
    let previous: Promise<unknown> = Promise.resolve()
    upstream.on('data', (chunk) => {
      const due = delayMs === 0 ? null : new Promise((resolve) => setTimeout(resolve, delayMs).unref())
      previous = Promise.all([previous, due]).then(() => client.write(chunk))
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    setRefusing: (value) => {
      isRefusing = value
    },
    silence: () => {
      for (const socket of sockets) if (socket.remotePort === port) socket.pause()
    },
    setDelay: (ms) => {
      delayMs = ms
    },
  }
}
