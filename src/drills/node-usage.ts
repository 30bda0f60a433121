/**
 * Reports what a drill's node consumes to the drill. The bytes are counted at the node's sockets, so they include every protocol,
 * retransmission and discarded copy, whatever the node believes it has received. A relay would count the same bytes, but its CPU
 * time would slow down both the copy and the drill's clients.
 *
 * Failure model: a killed node does not report its last `REPORT_MS`.
 */
import type { Connection, Network } from '../env/network.ts'

const REPORT_MS = 50

/** Totals since the process started. */
export type NodeUsage = { readonly receivedBytes: number; readonly cpuMs: number }

/** Returns the methods of the peer network that count the received bytes, and starts the reports to the parent process. */
export function reportUsage(network: Network): Network {
  let receivedBytes = 0
  const count = (connection: Connection): Connection => {
    const handle = connection.handle.bind(connection)
    connection.handle = (handler) =>
      handle({
        ...handler,
        onData: (chunk) => {
          receivedBytes += chunk.length
          handler.onData(chunk)
        },
      })
    return connection
  }
  setInterval(() => {
    const { user, system } = process.cpuUsage()
    process.send?.({ receivedBytes, cpuMs: (user + system) / 1_000 } satisfies NodeUsage)
  }, REPORT_MS).unref()
  return {
    listen: (address, onConnection) =>
      network.listen(address, (connection) => onConnection(count(connection))),
    connect: (address, options) => count(network.connect(address, options)),
  }
}
