/**
 * A port whose server is made when the first client comes: what serves it takes memory and time to load that most nodes never
 * need.
 */
import { createServer, type Server, type Socket } from 'node:net'
import type { Logger } from '../env/logger.ts'
import { type Address, NetworkFault } from '../env/network.ts'

export type LateListener = { readonly address: Address; close(): Promise<void> }

/** Rejects with `NetworkFault` when the address can't be bound. `load`: answers what takes each connection, also the first. */
export async function listenLate(
  address: Address,
  load: () => Promise<(socket: Socket) => void>,
  logger: Logger,
): Promise<LateListener> {
  let serving: Promise<(socket: Socket) => void> | null = null
  const server = createServer({ pauseOnConnect: true, noDelay: true }, (socket) => {
    // Whoever leaves before it is served is no news.
    socket.on('error', () => {})
    serving ??= load()
    serving.then(
      (serve) => {
        if (socket.destroyed) return
        serve(socket)
        socket.resume()
      },
      (error: unknown) => {
        logger.error('a listener failed to start its service', { address, error })
        socket.destroy()
      },
    )
  })
  const port = await listen(server, address)
  return {
    address: { host: address.host, port },
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve())
      }),
  }
}

function listen(server: Server, { host, port }: Address): Promise<number> {
  return new Promise((resolve, reject) => {
    server.once('error', (error: NodeJS.ErrnoException) =>
      reject(new NetworkFault(`listen on ${host}:${port}`, error.code ?? 'EUNKNOWN', error)),
    )
    server.listen({ host, port }, () => {
      const bound = server.address()
      resolve(typeof bound === 'object' && bound !== null ? bound.port : port)
    })
  })
}
