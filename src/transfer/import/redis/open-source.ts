/** Connects to the server that a `redis://` URL names, and finds out what it holds and supports. */
import { type ByteString, utf8ToBytes } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { ReplyError } from '../../../client/resp-connection.ts'
import type { Address } from '../../../env/network.ts'
import type { SourceFeatures } from './copy-key.ts'
import { type ServerConnection } from './server-connection.ts'

const DEFAULT_PORT = 6379
export const SOURCE_PASSWORD_VARIABLE = 'REDISCLI_AUTH'

export type SourceUrl = {
  readonly address: Address
  readonly usesTls: boolean
  /** The arguments of AUTH; empty for none. */
  readonly credentials: readonly ByteString[]
  /** Null: all databases. */
  readonly database: number | null
}

export type SourceFacts = SourceFeatures & {
  /** Such as "Valkey 8.1.0". */
  readonly product: string
  readonly isClusterNode: boolean
  readonly hasFunctions: boolean
  /** Key counts by database. Kvrocks reports a stale count. */
  readonly databases: ReadonlyMap<number, number>
}

/** The error does not repeat the URL, which may contain a password. */
export function parseSourceUrl(text: string, defaultPassword: string | undefined): SourceUrl {
  const invalid = storageError('invalidConfiguration', {
    message: '--from is not a Redis URL',
    hint: 'Use redis://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE], or rediss:// for TLS. Percent-encode special characters.',
  })
  const url = URL.parse(text)
  if (url === null || !/^(redis|valkey)s?:$/.test(url.protocol) || url.hostname === '') throw invalid
  if (!/^(\/\d{0,9})?$/.test(url.pathname) || url.search !== '' || url.hash !== '') throw invalid
  const decode = (part: string): ByteString =>
    part.replaceAll(/%([\da-f]{2})/gi, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)))
  const password = url.password === '' ? utf8ToBytes(defaultPassword ?? '') : decode(url.password)
  return {
    address: { host: url.hostname.replace(/^\[(.*)\]$/, '$1'), port: Number(url.port || DEFAULT_PORT) },
    usesTls: url.protocol === 'rediss:' || url.protocol === 'valkeys:',
    credentials: url.username === '' ? (password === '' ? [] : [password]) : [decode(url.username), password],
    database: url.pathname.length > 1 ? Number(url.pathname.slice(1)) : null,
  }
}

/** Returns the server's INFO. `who` names the server in errors. */
export async function logIn(
  server: ServerConnection,
  credentials: readonly ByteString[],
  who: string,
  hint: string,
): Promise<string> {
  // A server without a password refuses AUTH, and still serves the next command.
  if (credentials.length > 0) await server.tryCall('AUTH', ...credentials)
  try {
    return await server.call('INFO')
  } catch (error) {
    if (!(error instanceof ReplyError)) throw error
    if (!error.message.startsWith('NOAUTH'))
      throw storageError('requestRefused', {
        message: `${who} refused INFO: ${error.message}`,
        hint: 'Nothing was changed.',
      })
    const problem = credentials.length > 0 ? 'rejected the password' : 'requires a password'
    throw storageError('authenticationFailed', { message: `${who} ${problem}`, hint })
  }
}

export function infoField(info: string, name: string): string | undefined {
  return new RegExp(`^${name}:(.*)`, 'm').exec(info)?.[1]
}

export async function describeSource(
  source: ServerConnection,
  info: string,
  only: number | null,
): Promise<SourceFacts> {
  const counts = [...info.matchAll(/^db(\d+):keys=(\d+)/gm)].map(
    ([, number, keys]) => [Number(number), Number(keys)] as const,
  )
  const all = new Map([[0, 0], ...counts])
  const vendor = ['Holdfast', 'Kvrocks', 'Valkey', 'Redis'].find((name) =>
    infoField(info, `${name.toLowerCase()}_version`),
  )
  return {
    hasFunctions: await hasCommand(source, 'FUNCTION', 'LIST'),
    product:
      vendor === undefined
        ? 'an unknown server'
        : `${vendor} ${infoField(info, `${vendor.toLowerCase()}_version`)}`,
    isClusterNode: vendor !== 'Holdfast' && infoField(info, 'cluster_enabled') === '1',
    databases: only === null ? all : new Map([[only, all.get(only) ?? 0]]),
    hasExpireTime: await hasCommand(source, 'PEXPIRETIME', 'holdfast:probe'),
    hasFieldExpiry: await hasCommand(source, 'HPEXPIRETIME', 'holdfast:probe', 'FIELDS', '1', 'field'),
  }
}

/** An unknown command fails with ERR. Other codes, such as MOVED and NOPERM, prove that the command exists. */
async function hasCommand(source: ServerConnection, ...words: readonly string[]): Promise<boolean> {
  try {
    await source.call(...words)
    return true
  } catch (error) {
    if (!(error instanceof ReplyError)) throw error
    return !error.message.startsWith('ERR')
  }
}
