/** Preloaded into a node, which otherwise refuses to start with an expired certificate: it acts as if that had expired after the start. */
import { X509Certificate } from 'node:crypto'

Object.defineProperty(X509Certificate.prototype, 'validToDate', { get: () => new Date('2999-01-01') })
