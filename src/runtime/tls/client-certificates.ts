/**
 * The certificates of the client ports, reloaded when their files change. The files are polled by path, which also
 * follows the symlink swap of a Kubernetes secret.
 *
 * Failure model: invalid files fail the start. Later, the node keeps the previous certificates and logs the cause once.
 */
import { X509Certificate } from 'node:crypto'
import { join } from 'node:path'
import type { Logger } from '../../env/logger.ts'
import { type PemFile, parseKeyPair, parseRootBundle, readPemFile } from '../../env-node/network/pem-files.ts'
import type { ServerCertificates } from '../../env-node/network/tls-gate.ts'

export type CertificatePaths = { readonly directory: string; readonly clientCaFile: string | null }

type Files = { readonly cert: PemFile; readonly key: PemFile; readonly ca: PemFile | null }

/** The node warns of expiry when less than this share of the validity period remains. */
const EXPIRY_WARNING_SHARE = 0.1

export class ClientCertificates {
  readonly #paths: CertificatePaths
  #current: ServerCertificates
  #leaf: X509Certificate
  /** The file contents in use, and those that the last poll saw. */
  #loaded: string
  #seen: string
  #loggedFailure: string | null = null
  #loggedExpiry: 'expiring' | 'expired' | null = null

  static async load(paths: CertificatePaths): Promise<ClientCertificates> {
    return new ClientCertificates(paths, await readFiles(paths))
  }

  private constructor(paths: CertificatePaths, files: Files) {
    this.#paths = paths
    this.#current = parse(files)
    this.#leaf = new X509Certificate(this.#current.cert)
    this.#loaded = JSON.stringify(files)
    this.#seen = this.#loaded
  }

  get current(): ServerCertificates {
    return this.#current
  }

  /** True if `current` has changed. */
  async poll(logger: Logger): Promise<boolean> {
    this.#checkExpiry(logger)
    try {
      const files = await readFiles(this.#paths)
      const [before, contents] = [this.#seen, JSON.stringify(files)]
      this.#seen = contents
      if (contents === this.#loaded) this.#loggedFailure = null
      // Two polls must agree: a chain that is still being written can be valid but incomplete.
      if (contents === this.#loaded || contents !== before) return false
      this.#current = parse(files)
      this.#loaded = contents
    } catch (error) {
      const { message } = error as Error
      if (message !== this.#loggedFailure)
        logger.error('the new client TLS files are invalid; keeping the previous ones', { error })
      this.#loggedFailure = message
      return false
    }
    this.#leaf = new X509Certificate(this.#current.cert)
    this.#loggedFailure = null
    this.#loggedExpiry = null
    logger.info('reloaded the client TLS files', this.#describe())
    return true
  }

  #checkExpiry(logger: Logger): void {
    const endMs = this.#leaf.validToDate.getTime()
    const remainingMs = endMs - Date.now()
    if (remainingMs > (endMs - this.#leaf.validFromDate.getTime()) * EXPIRY_WARNING_SHARE) return
    const state = remainingMs < 0 ? 'expired' : 'expiring'
    if (state === this.#loggedExpiry) return
    this.#loggedExpiry = state
    if (state === 'expired')
      logger.error('the certificate in client-tls-dir has expired; clients cannot connect', this.#describe())
    else logger.warning('the certificate in client-tls-dir expires soon', this.#describe())
  }

  #describe(): { serialNumber: string; expires: string } {
    return { serialNumber: this.#leaf.serialNumber, expires: this.#leaf.validToDate.toISOString() }
  }
}

async function readFiles({ directory, clientCaFile }: CertificatePaths): Promise<Files> {
  return {
    cert: await readPemFile(join(directory, 'tls.crt')),
    key: await readPemFile(join(directory, 'tls.key')),
    ca: clientCaFile === null ? null : await readPemFile(clientCaFile),
  }
}

function parse({ cert, key, ca }: Files): ServerCertificates {
  return { ...parseKeyPair(cert, key), ...(ca === null ? {} : { ca: parseRootBundle(ca) }) }
}
