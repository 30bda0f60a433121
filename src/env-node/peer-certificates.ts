/**
 * What proves to the other nodes that this one belongs to them. A folder has them under the names that secrets of Kubernetes have:
 * `ca.crt`, the authority whose certificates are trusted; `tls.crt`, the node's own; `tls.key`, its private key.
 *
 * Failure model: what can't be used at the start is an error of the configuration. Files that are renewed later are taken over when
 * they are whole; until then, and where they are not, the last ones that were good go on.
 */
import { X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { createSecureContext } from 'node:tls'
import { storageError } from '../base/errors/errors.ts'

export type Certificates = { readonly ca: string; readonly cert: string; readonly key: string }

export class PeerCertificates {
  readonly #directory: string
  readonly #onFault: (error: unknown) => void
  #last: Certificates

  /** `onFault` hears of renewed files that can't be used. */
  constructor(directory: string, onFault: (error: unknown) => void) {
    this.#directory = directory
    this.#onFault = onFault
    this.#last = read(directory)
  }

  /** As the files are now. */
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
      throw unusable(`${path.join(directory, name)} can't be read`, error)
    }
  }) as [string, string, string]
  try {
    const [own, ...chain] = certificatesIn(cert)
    const authorities = certificatesIn(ca)
    const isKnown = [own, ...chain].some((one) =>
      authorities.some((authority) => one?.checkIssued(authority)),
    )
    if (own === undefined || !isKnown) throw new Error('tls.crt is not signed by an authority of ca.crt')
    if (own.validToDate < new Date()) throw new Error(`tls.crt has expired on ${own.validTo}`)
    // Whatever else the library does not take shows here, and not in a connection.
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
    hint: 'peer-tls-dir needs ca.crt, tls.crt and tls.key, in PEM form; docs/operations/first-cluster.md says how to make them.',
    ...(cause === undefined ? {} : { cause }),
  })
}
