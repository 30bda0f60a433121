/** The `tls` option of the failover clients, validated and converted for each host. */
import { type checkServerIdentity, createSecureContext, type SecureContext } from 'node:tls'
import type { TlsOptions } from './policy.ts'
import { tlsOptions } from './tls-socket.ts'

export type HostTls = {
  readonly secureContext: SecureContext
  readonly servername?: string
  readonly checkServerIdentity: typeof checkServerIdentity
}

/** Null: TLS is off. */
export function resolveTls(option: boolean | TlsOptions | undefined): ((host: string) => HostTls) | null {
  if (option === undefined || option === false) return null
  if (option !== true && (typeof option !== 'object' || option === null))
    throw new TypeError('tls must be a boolean or an object')
  const { ca, cert, key, serverName, ...others }: TlsOptions = option === true ? {} : option
  const [unknown] = Object.keys(others)
  if (unknown !== undefined) throw new TypeError(`unknown option tls.${unknown}`)
  if ((cert === undefined) !== (key === undefined))
    throw new TypeError('tls.cert and tls.key must be set together')
  const secureContext = createSecureContext({
    ca: pemText('ca', ca),
    cert: pemText('cert', cert),
    key: pemText('key', key),
  })
  return (host) => ({ ...tlsOptions(host, { serverName: serverName ?? host }), secureContext })
}

/** Checks that a value is PEM text, because Node.js silently ignores a CA that it cannot parse, such as a file name. */
function pemText(name: string, value: string | Uint8Array | undefined): string | undefined {
  if (value === undefined) return undefined
  const text = typeof value === 'string' ? value : new TextDecoder().decode(value)
  if (!text.includes('-----BEGIN ')) throw new TypeError(`tls.${name} must be the contents of a PEM file`)
  return text
}
