/** Mutually authenticated connections between nodes (`peer-tls-dir`). */
import type { Logger } from '../env/logger.ts'
import type { Network } from '../env/network.ts'
import type { PortLimiter } from '../env-node/limits/client-limits.ts'
import { createNodeNetwork } from '../env-node/network/node-network.ts'
import { PeerCertificates } from '../env-node/network/peer-certificates.ts'

/** The minimum interval between log lines about refused peers, which reconnect many times a second. */
const LOG_INTERVAL_MS = 60_000

/** Throws if the certificates are invalid. */
export function loadPeerCertificates(directory: string, logger: Logger): PeerCertificates {
  return new PeerCertificates(directory, (error) =>
    logger.error('the new certificates are invalid; keeping the previous ones', { error }),
  )
}

export function createPeerNetwork(
  certificates: PeerCertificates,
  limiter: PortLimiter,
  logger: Logger,
): Network {
  let loggedMs = Number.NEGATIVE_INFINITY
  return createNodeNetwork({
    certificates,
    limiter,
    onAcceptFault: (error) => {
      const nowMs = performance.now()
      if (nowMs - loggedMs < LOG_INTERVAL_MS) return
      loggedMs = nowMs
      logger.warning('rejected a peer connection without a certificate from the cluster CA', {
        error,
      })
    },
  })
}
