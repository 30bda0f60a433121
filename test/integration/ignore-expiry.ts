/**
 * Preloaded into a node to skip the startup check for an expired certificate, as if the certificate had expired after the
 * start.
 */
import { X509Certificate } from 'node:crypto'

Object.defineProperty(X509Certificate.prototype, 'validToDate', { get: () => new Date('2999-01-01') })
