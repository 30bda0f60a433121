/** TLS for the client ports of a node (`client-tls-dir`): one gate per port, and certificate reloads. Loaded only if it is on. */
import type { Logger } from '../../env/logger.ts'
import { type GateOptions, TlsGate } from '../../env-node/network/tls-gate.ts'
import { type CertificatePaths, ClientCertificates } from './client-certificates.ts'

type Port = 'redis' | 'milvus' | 'eraft' | 'http'

export type ClientTls = Readonly<Record<Port, TlsGate>> & { stop(): void }

const POLL_INTERVAL_MS = 1_000
/** The minimum interval between log lines for the same rejection reason. A rejected client may reconnect many times a second. */
const LOG_INTERVAL_MS = 60_000
const LOGGED_REASONS_MAX = 16

const HTTP_REPLY =
  'HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-type: text/plain\r\n\r\nthis port requires TLS\n'

const PORTS: Readonly<Record<Port, Pick<GateOptions, 'protocols' | 'plaintextReply'>>> = {
  redis: { plaintextReply: '-ERR this port requires TLS\r\n' },
  // gRPC clients offer only h2. Clients that offer both, such as curl, want REST, which is served over HTTP/1.1.
  milvus: { protocols: ['http/1.1', 'h2'], plaintextReply: HTTP_REPLY },
  eraft: { protocols: ['h2'], plaintextReply: HTTP_REPLY },
  // Orchestrators and load balancers probe this port without TLS, or without a certificate.
  http: { protocols: ['http/1.1'], plaintextReply: null },
}

/** Rejects if the files are invalid. */
export async function startClientTls(paths: CertificatePaths, logger: Logger): Promise<ClientTls> {
  const certificates = await ClientCertificates.load(paths)
  const gate = (port: Port): TlsGate =>
    new TlsGate(certificates.current, { ...PORTS[port], onRejected: logRejections(port, logger) })
  const gates = { redis: gate('redis'), milvus: gate('milvus'), eraft: gate('eraft'), http: gate('http') }
  let isStopped = false
  const poll = async (): Promise<void> => {
    if (await certificates.poll(logger))
      for (const one of Object.values(gates)) one.update(certificates.current)
    if (!isStopped) timer.refresh()
  }
  const timer = setTimeout(() => void poll(), POLL_INTERVAL_MS).unref()
  return {
    ...gates,
    stop: () => {
      isStopped = true
      clearTimeout(timer)
    },
  }
}

/** Logs each reason once per interval. */
function logRejections(port: Port, logger: Logger): GateOptions['onRejected'] {
  const logged = new Set<string>()
  let sinceMs = performance.now()
  return (reason, remoteAddress) => {
    if (performance.now() - sinceMs >= LOG_INTERVAL_MS) {
      logged.clear()
      sinceMs = performance.now()
    }
    if (logged.has(reason) || logged.size >= LOGGED_REASONS_MAX) return
    logged.add(reason)
    logger.warning('a client failed the TLS handshake', { port, reason, remoteAddress })
  }
}
