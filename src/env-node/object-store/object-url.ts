/**
 * Parses object store URLs:
 *
 *     file:///mnt/backups
 *     s3://bucket/prefix?region=eu-central-1&endpoint=https://storage.example.com
 *     azure://container/prefix?account=name
 *     gs://bucket/prefix
 *
 * Credentials are not allowed, because URLs end up in process lists, configuration files and logs. They come
 * from each service's standard sources instead. Errors never repeat a secret from the URL.
 */
import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { storageError } from '../../base/errors/errors.ts'
import { assertObjectName } from '../../env/object-store.ts'

/** The maximum prefix length. It leaves space for object names, because every service limits a key to 1,024 bytes. */
const PREFIX_MAX = 256

export type RemoteKind = 's3' | 'azure' | 'google'

export type DirectoryPlace = { readonly kind: 'directory'; readonly directory: string }
export type RemotePlace = {
  readonly kind: RemoteKind
  /** Azure calls it a container. */
  readonly bucket: string
  /** Empty, or ends with `/`. */
  readonly prefix: string
  /** A custom server, instead of the cloud service itself. */
  readonly endpoint: string | null
  readonly region: string | null
  readonly account: string | null
  /** The URL without parameters, for messages. */
  readonly location: string
}
export type ObjectPlace = DirectoryPlace | RemotePlace

const SCHEMES: ReadonlyMap<string, { readonly kind: RemoteKind; readonly parameters: readonly string[] }> =
  new Map([
    ['s3:', { kind: 's3', parameters: ['endpoint', 'region'] }],
    ['azure:', { kind: 'azure', parameters: ['endpoint', 'account'] }],
    ['gs:', { kind: 'google', parameters: ['endpoint'] }],
  ])
const FORMS = 'file:///folder, s3://bucket/prefix, azure://container/prefix?account=name, gs://bucket/prefix'
const HOST_LABEL = /^[a-zA-Z0-9-]+$/
const BUCKET = /^[a-zA-Z0-9][a-zA-Z0-9._-]{1,221}$/

/** Tells a directory path from a URL. On Windows, a drive letter is not a scheme. */
export function isDirectoryPath(text: string, platform: string = process.platform): boolean {
  return text !== '' && !(platform === 'win32' ? /^[^/\\]{2,}:/ : /^[^/]*:/).test(text)
}

/** Throws `invalidConfiguration` for an invalid URL. */
export function parseObjectUrl(text: string): ObjectPlace {
  const url = URL.canParse(text) ? new URL(text) : null
  if (url === null) throw refuse('an object store must be specified as a URL')
  if (url.username !== '' || url.password !== '') throw refuse('an object store URL must have no credentials')
  if (url.hash !== '') throw refuse(`${where(url)}: the URL must not have a # fragment`)
  return url.protocol === 'file:' ? parseFolder(url) : parseRemote(url)
}

function parseFolder(url: URL): DirectoryPlace {
  if (url.search !== '') throw refuse('file: a directory has no parameters')
  if (url.host !== '') throw refuse('file: the URL needs three slashes and an absolute path')
  if (process.platform === 'win32' && !/^\/[a-z]:/i.test(url.pathname))
    throw refuse('file: the path must begin with a drive letter, as in file:///C:/backups')
  const path = fileURLToPath(url)
  if (process.platform === 'win32') return { kind: 'directory', directory: resolve(path) }
  return { kind: 'directory', directory: path.length > 1 ? path.replace(/\/+$/, '') : path }
}

function parseRemote(url: URL): RemotePlace {
  const scheme = SCHEMES.get(url.protocol)
  if (scheme === undefined) throw refuse(`${url.protocol} is not a supported object store scheme`)
  for (const name of url.searchParams.keys()) {
    if (!scheme.parameters.includes(name))
      throw refuse(`${where(url)}: ${name} is not one of its parameters: ${scheme.parameters.join(', ')}`)
  }
  if (!BUCKET.test(url.host))
    throw refuse(`${where(url)}: ${JSON.stringify(url.host)} is not a valid bucket name`)
  const endpoint = url.searchParams.get('endpoint')
  if (endpoint !== null && !isPlainHttp(endpoint))
    throw refuse(`${where(url)}: the endpoint must begin with http:// or https:// and have no credentials`)
  return {
    kind: scheme.kind,
    bucket: url.host,
    prefix: parsePrefix(url),
    endpoint,
    region: parseLabel(url, 'region', endpoint),
    account: parseLabel(url, 'account', endpoint),
    location: where(url),
  }
}

/**
 * Validates a URL parameter that becomes part of the service's host name if no endpoint is given, so that it cannot select
 * another host.
 */
function parseLabel(url: URL, name: string, endpoint: string | null): string | null {
  const label = url.searchParams.get(name)
  if (label === null || endpoint !== null || HOST_LABEL.test(label)) return label
  throw refuse(`${where(url)}: the ${name} may contain only letters, digits and hyphens`)
}

function parsePrefix(url: URL): string {
  const path = url.pathname.replace(/^\/|\/$/g, '')
  if (path === '') return ''
  try {
    assertObjectName(path)
  } catch (error) {
    throw refuse(
      `${where(url)}: a prefix may contain only letters, digits and . _ = - between single slashes`,
      error,
    )
  }
  if (path.length > PREFIX_MAX) throw refuse(`a prefix has at most ${PREFIX_MAX} characters`)
  return `${path}/`
}

function isPlainHttp(text: string): boolean {
  const url = URL.canParse(text) ? new URL(text) : null
  return url !== null && /^https?:$/.test(url.protocol) && url.username === '' && url.password === ''
}

function where(url: URL): string {
  return `${url.protocol}//${url.host}${url.pathname.replace(/\/$/, '')}`
}

function refuse(message: string, cause?: unknown): Error {
  return storageError('invalidConfiguration', { message, hint: `Use one of ${FORMS}.`, cause })
}
