/** A TCP balancer on the loopback interface that can discard replies and break its connections. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'

export type TcpBalancer = {
  readonly address: string
  /** Affects the connections that are open now. */
  readonly discardReplies: () => void
  readonly breakConnections: () => void
  readonly close: () => void
}

/** `backend` returns the `host:port` for each new connection. */
export async function startTcpBalancer(backend: () => string): Promise<TcpBalancer> {
  const upstreams = new Set<Socket>()
  const server = createServer({ noDelay: true }, (client) => {
    const [host, port] = backend().split(':')
    const upstream = connect({ host, port: Number(port), noDelay: true })
    const end = (): void => {
      upstreams.delete(upstream)
      upstream.destroy()
      client.destroy()
    }
    upstreams.add(upstream)
    for (const socket of [client, upstream]) socket.on('error', end).on('close', end)
    client.pipe(upstream).pipe(client)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const breakConnections = (): void => {
    for (const upstream of upstreams) upstream.destroy()
  }
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    discardReplies: () => {
      for (const upstream of upstreams) upstream.unpipe().resume()
    },
    breakConnections,
    close: () => {
      breakConnections()
      server.close()
    },
  }
}
