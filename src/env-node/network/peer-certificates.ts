/**
 * The certificates that authenticate a node to its peers. The files have the names of a Kubernetes TLS
 * secret: `ca.crt` (the trusted CA), `tls.crt` (the node's certificate) and `tls.key` (its private key).
 *
 * Failure model: invalid files at startup are a configuration error. Renewed files are loaded once they are
 * complete and valid; until then the last valid ones stay in use.
 */
import { X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { createSecureContext } from 'node:tls'
import { storageError } from '../../base/errors/errors.ts'

export type Certificates = { readonly ca: string; readonly cert: string; readonly key: string }

export class PeerCertificates {
  readonly #directory: string
  readonly #onFault: (error: unknown) => void
  #last: Certificates

  /** `onFault` is called if renewed files are invalid. */
  constructor(directory: string, onFault: (error: unknown) => void) {
    this.#directory = directory
    this.#onFault = onFault
    this.#last = read(directory)
  }

  /** Rereads the files. */
  read(): Certificates {
    try {
      this.#last = read(this.#directory)
    } catch (error) {
      this.#onFault(error)
    }
    return this.#last
  }
}

function read(directory: string): Certificates {
  const [ca, cert, key] = ['ca.crt', 'tls.crt', 'tls.key'].map((name) => {
    try {
      return readFileSync(path.join(directory, name), 'utf8')
    } catch (error) {
      throw unusable(`${path.join(directory, name)} cannot be read`, error)
    }
  }) as [string, string, string]
  try {
    const [own, ...chain] = certificatesIn(cert)
    const authorities = certificatesIn(ca)
    const isKnown = [own, ...chain].some((one) =>
      authorities.some((authority) => one?.checkIssued(authority)),
    )
    if (own === undefined || !isKnown) throw new Error('tls.crt is not signed by a CA in ca.crt')
    if (own.validToDate < new Date()) throw new Error(`tls.crt expired on ${own.validTo}`)
    // Create a context now, so that any other OpenSSL error is raised here instead of during a connection.
    createSecureContext({ ca, cert, key })
  } catch (error) {
    throw unusable(`${directory}: ${error instanceof Error ? error.message : String(error)}`, error)
  }
  return { ca, cert, key }
}

/** Throws if a certificate is incomplete or corrupt. */
export function certificatesIn(text: string): readonly X509Certificate[] {
  return text
    .split(/(?=-----BEGIN CERTIFICATE-----)/)
    .filter((part) => part.startsWith('-----BEGIN'))
    .map((part) => new X509Certificate(part))
}

function unusable(message: string, cause?: unknown) {
  return storageError('invalidConfiguration', {
    message: `invalid peer certificates: ${message}`,
    hint: 'peer-tls-dir needs ca.crt, tls.crt and tls.key, in PEM form; docs/operations/first-cluster.md explains how to create them.',
    ...(cause === undefined ? {} : { cause }),
  })
}
