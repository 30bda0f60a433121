/**
 * Decides whether an admin command uses TLS, and with which certificates. Flags and HOLDFAST_TLS* variables turn it on;
 * so do an https:// or rediss:// address, and a node's own configuration or `endpoints.json`. A command never falls back
 * to plaintext.
 */
import { accessSync, constants } from 'node:fs'
import { join } from 'node:path'
import { checkServerIdentity, createSecureContext, getCACertificates } from 'node:tls'
import { StorageError } from '../../base/errors/errors.ts'
import type { TlsSettings } from '../../client/tls-socket.ts'
import {
  type KeyPair,
  parseCertificates,
  parseKeyPair,
  readPemFile,
} from '../../env-node/network/pem-files.ts'
import type { EndpointsTls } from '../../runtime/endpoints-file.ts'
import { expandHome } from '../../runtime/options/expand-home.ts'
import { configurationError } from '../../runtime/options/option-problem.ts'
import { switchKind } from '../../runtime/options/value-kinds.ts'
import type { NodeFlags } from '../node-flags.ts'
import { type EnvironmentContext, loadSettings } from './settings.ts'

type TlsInputs = Readonly<Record<'caFile' | 'certFile' | 'keyFile' | 'serverName', string | undefined>>

/** For a node that is named by its address or configuration. Undefined: plaintext. */
export async function findTls(
  flags: NodeFlags,
  context: EnvironmentContext,
  addresses: readonly (string | undefined)[] = [],
): Promise<TlsSettings | undefined> {
  const node = await findConfigured(flags, context)
  const hasScheme = addresses.some((text) => /^(https|rediss):\/\//.test(text ?? ''))
  return tlsFor(hasScheme ? { ...flags, tls: true } : flags, context, node)
}

/** `node`: the TLS options that the node runs with, if it is known to use TLS. */
export async function tlsFor(
  flags: NodeFlags,
  context: EnvironmentContext,
  node: EndpointsTls | undefined,
): Promise<TlsSettings | undefined> {
  const given = readTlsInputs(flags, context)
  const isOn = flags.tls === true || isSwitchedOn(context) || Object.values(given).some(Boolean)
  if (!isOn && node === undefined) return undefined
  const needsOwn = given.caFile === undefined || given.serverName === undefined
  const own = await readCertificates(needsOwn ? readableFile(node, 'tls.crt') : undefined)
  const trusted = await readCertificates(given.caFile ?? readableFile(node, 'ca.crt'))
  const ca = [
    ...(trusted.length > 0 ? trusted : getCACertificates()),
    ...(given.caFile === undefined ? own : []),
  ].map(String)
  const { serverName } = given
  const ownNames = serverName === undefined ? own[0]?.subjectAltName : undefined
  return {
    secureContext: createSecureContext({
      ca,
      allowPartialTrustChain: true,
      ...(await readPair(given, node)),
    }),
    serverName,
    // Also accept a certificate with the same names as the node's own: a local command connects to the bind address, which the
    // certificate need not list.
    checkServerIdentity: (host, certificate) =>
      ownNames !== undefined && certificate.subjectaltname === ownNames
        ? undefined
        : checkServerIdentity(host, certificate),
  }
}

/**
 * A command that is given an address needs no configuration file unless it sends the password, so an unusable file is
 * left for `findLogin` to report.
 */
async function findConfigured(
  { config }: NodeFlags,
  context: EnvironmentContext,
): Promise<EndpointsTls | undefined> {
  try {
    const { values } = await loadSettings(
      { config, 'client-tls-dir': undefined, 'client-ca-file': undefined },
      context,
    )
    const directory = values['client-tls-dir']
    return directory === null
      ? undefined
      : { directory, requiresClientCertificate: values['client-ca-file'] !== null }
  } catch (error) {
    if (error instanceof StorageError && error.name === 'invalidConfiguration') return undefined
    throw error
  }
}

function readTlsInputs(flags: NodeFlags, { environment }: EnvironmentContext): TlsInputs {
  const path = (flag: string | undefined, variable: string): string | undefined => {
    const text = flag ?? (environment[variable] || undefined)
    return text === undefined ? undefined : expandHome(text, environment)
  }
  return {
    caFile: path(flags.tlsCaFile, 'HOLDFAST_TLS_CA_FILE'),
    certFile: path(flags.tlsCertFile, 'HOLDFAST_TLS_CERT_FILE'),
    keyFile: path(flags.tlsKeyFile, 'HOLDFAST_TLS_KEY_FILE'),
    serverName: flags.tlsServerName ?? (environment['HOLDFAST_TLS_SERVER_NAME'] || undefined),
  }
}

function isSwitchedOn({ environment }: EnvironmentContext): boolean {
  const text = environment['HOLDFAST_TLS']
  const value = text ? switchKind.parse(text) : false
  if (value !== null) return value
  const message = `${JSON.stringify(text)} is not allowed`
  throw configurationError([{ where: 'HOLDFAST_TLS', message, allowed: `it must be ${switchKind.allowed}` }])
}

/** Without a given certificate, a command that can read the node's own key presents the node's certificate. */
async function readPair(given: TlsInputs, node: EndpointsTls | undefined): Promise<KeyPair | null> {
  const read = async (cert: string, key: string): Promise<KeyPair> =>
    parseKeyPair(await readPemFile(cert), await readPemFile(key))
  if (given.certFile !== undefined && given.keyFile !== undefined) return read(given.certFile, given.keyFile)
  if (given.certFile !== undefined || given.keyFile !== undefined) {
    const where = given.certFile === undefined ? '--tls-key-file' : '--tls-cert-file'
    const message = 'a client certificate needs both a certificate and a key'
    throw configurationError([{ where, message, allowed: 'set --tls-cert-file and --tls-key-file' }])
  }
  const [cert, key] = [readableFile(node, 'tls.crt'), readableFile(node, 'tls.key')]
  if (node?.requiresClientCertificate !== true || cert === undefined || key === undefined) return null
  return read(cert, key)
}

async function readCertificates(
  path: string | undefined,
): Promise<ReturnType<typeof parseCertificates> | []> {
  return path === undefined ? [] : parseCertificates(await readPemFile(path))
}

/**
 * The path of one of the node's files, or undefined if it is unreadable. The node's directory may belong to another user,
 * container or host.
 */
function readableFile(node: EndpointsTls | undefined, name: string): string | undefined {
  if (node === undefined) return undefined
  const path = join(node.directory, name)
  try {
    accessSync(path, constants.R_OK)
    return path
  } catch {
    return undefined
  }
}
