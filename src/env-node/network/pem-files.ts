/**
 * Reads and validates the PEM files of client TLS, for nodes and for admin commands. Byte order marks, CRLF, UTF-16 and
 * text around the PEM blocks are accepted.
 *
 * Failure model: every error is `invalidConfiguration`, and names the file and the cause.
 */
import { createPrivateKey, type KeyObject, type X509Certificate } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { buffer } from 'node:stream/consumers'
import { createSecureContext } from 'node:tls'
import { type StorageError, storageError } from '../../base/errors/errors.ts'
import { certificatesIn } from './peer-certificates.ts'

export type PemFile = { readonly path: string; readonly text: string }
export type KeyPair = { readonly cert: string; readonly key: string }

const FILE_BYTES_MAX = 4 * 1024 * 1024

export async function readPemFile(path: string): Promise<PemFile> {
  const bytes = await buffer(createReadStream(path, { end: FILE_BYTES_MAX })).catch((cause: Error) => {
    throw invalid(`cannot read ${path}: ${cause.message}`, cause)
  })
  if (bytes.length > FILE_BYTES_MAX) throw invalid(`${path} is larger than ${FILE_BYTES_MAX} bytes`)
  // PEM is ASCII, so dropping all other bytes also decodes UTF-16.
  const text = bytes.toString('latin1').replaceAll(/[^\n -~]/g, '')
  if (text.includes('-----BEGIN ')) return { path, text }
  if (text.trim() === '') throw invalid(`${path} is empty`)
  throw invalid(`${path} is not in PEM format; convert a DER or PKCS#12 file with openssl`)
}

export function parseCertificates({ path, text }: PemFile): readonly [X509Certificate, ...X509Certificate[]] {
  let certificates: readonly X509Certificate[]
  try {
    certificates = certificatesIn(text.slice(Math.max(0, text.indexOf('-----BEGIN CERTIFICATE-----'))))
  } catch (cause) {
    const isPresent = text.includes('-----BEGIN CERTIFICATE-----')
    throw invalid(`${path} contains ${isPresent ? 'an incomplete or corrupt' : 'no'} certificate`, cause)
  }
  const [first, ...others] = certificates
  if (first === undefined) throw invalid(`${path} contains no certificate`)
  return [first, ...others]
}

/** Checks that the first certificate is valid now and belongs to the key. */
export function parseKeyPair(certFile: PemFile, keyFile: PemFile): KeyPair {
  const chain = parseCertificates(certFile)
  const [leaf] = chain
  if (!leaf.checkPrivateKey(parseKey(keyFile))) {
    const order = chain.length > 1 ? ', which must be the first certificate of the chain' : ''
    throw invalid(`the key in ${keyFile.path} does not match the certificate in ${certFile.path}${order}`)
  }
  const now = new Date()
  if (leaf.validToDate < now) throw invalid(`${certFile.path} expired on ${leaf.validToDate.toISOString()}`)
  if (leaf.validFromDate > now)
    throw invalid(`${certFile.path} is not valid before ${leaf.validFromDate.toISOString()}`)
  const pair = { cert: chain.join(''), key: keyFile.text }
  try {
    // Let OpenSSL check its additional rules, such as a minimum key size.
    createSecureContext(pair)
  } catch (cause) {
    throw invalid(`cannot use ${certFile.path}: ${(cause as Error).message}`, cause)
  }
  return pair
}

/** The CAs that a server verifies clients with. OpenSSL accepts only chains that end in a trusted root. */
export function parseRootBundle(file: PemFile): string {
  const certificates = parseCertificates(file)
  if (!certificates.some(({ subject, issuer }) => subject === issuer))
    throw invalid(`${file.path} contains no root (self-signed) CA certificate`)
  return certificates.join('')
}

function parseKey({ path, text }: PemFile): KeyObject {
  if (/BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: 4,ENCRYPTED/.test(text))
    throw invalid(`the key in ${path} is encrypted; remove its passphrase with openssl pkey`)
  try {
    return createPrivateKey(text)
  } catch (cause) {
    throw invalid(`${path} contains no complete private key`, cause)
  }
}

function invalid(message: string, cause?: unknown): StorageError {
  return storageError('invalidConfiguration', {
    message,
    hint: 'docs/operations/security.md describes the TLS files and how to create them.',
    ...(cause === undefined ? {} : { cause }),
  })
}
