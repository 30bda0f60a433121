/**
 * Selects the node that an admin command connects to. The first of these that is given wins: an address flag; --data-dir or
 * --config; HOLDFAST_ADDRESS; HOLDFAST_DATA_DIR or HOLDFAST_CONFIG; the default directories; the default HTTP port.
 *
 * If the node of a given data directory is stopped, the command fails instead of trying ports, on which another cluster may
 * be listening.
 */
import { accessSync, constants } from 'node:fs'
import { storageError } from '../../base/errors/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import type { TlsSettings } from '../../client/tls-socket.ts'
import { type Address, isUnixSocket } from '../../env/network.ts'
import { localHost } from '../../runtime/node-options-from.ts'
import { configurationError } from '../../runtime/options/option-problem.ts'
import { OPTIONS } from '../../runtime/options/option-table.ts'
import type { ResolvedOptions } from '../../runtime/options/resolved-options.ts'
import { parseAddress } from '../../runtime/options/value-kinds.ts'
import { detectProtocol, TARGET_HINT } from '../ask-node.ts'
import type { NodeFlags } from '../node-flags.ts'
import { findLocalNodes, type LocalNode } from './local-nodes.ts'
import { findTls, tlsFor } from './node-tls.ts'
import { type EnvironmentContext, isSet, loadSettings } from './settings.ts'

const PROTOCOLS = ['http', 'redis', 'milvus'] as const
const DEMO_DIRECTORY = './holdfast-demo'

type Protocol = (typeof PROTOCOLS)[number]

/** At least one address is known; find-node.ts discovers the others. */
export type Candidate = Readonly<Partial<Record<Protocol, Address | null>>> & {
  /** Names the node in messages. */
  readonly who: string
  /** The ID that the node must report, if the configuration sets one. */
  readonly expectedId?: NodeId | null
  /** Undefined: plaintext. */
  readonly tls?: TlsSettings | undefined
}

type Candidates = readonly [Candidate, ...Candidate[]]

export async function findCandidates(flags: NodeFlags, context: EnvironmentContext): Promise<Candidates> {
  const explicit = PROTOCOLS.flatMap((protocol) => {
    const text = flags[protocol]
    return text === undefined ? [] : [[protocol, readAddress(text, protocol, `--${protocol}`)] as const]
  })
  if (flags.address !== undefined || explicit.length > 0) {
    const tls = await findTls(flags, context, [flags.address, flags.http, flags.redis, flags.milvus])
    const named = flags.address === undefined ? null : await atAddress(flags.address, '--address', tls)
    return [{ who: 'the node', tls, ...named, ...Object.fromEntries(explicit) }]
  }
  const { config, dataDir } = flags
  const variable = context.environment['HOLDFAST_ADDRESS']
  if (variable && config === undefined && dataDir === undefined)
    return [await atAddress(variable, 'HOLDFAST_ADDRESS', await findTls(flags, context, [variable]))]
  const location = {
    host: undefined,
    'advertise-host': undefined,
    'http-port': undefined,
    'node-id': undefined,
  }
  return fromSettings(
    await loadSettings({ config, 'data-dir': dataDir, ...location }, context),
    flags,
    context,
  )
}

async function fromSettings(
  settings: ResolvedOptions,
  flags: NodeFlags,
  context: EnvironmentContext,
): Promise<Candidates> {
  const { values, sources } = settings
  const directory = values['data-dir']
  // Ignore an unreadable data directory from a configuration file, which may describe a node of another host, user or working
  // directory.
  const isElsewhere = sources.get('data-dir')?.kind === 'file' && !isReadable(directory)
  const isNamed = isSet(settings, 'data-dir') && !isElsewhere
  const nodes = await (isNamed ? findLocalNodes([directory]) : inDefaultDirectories(settings))
  const [first, ...others] = await Promise.all(
    nodes.map(async (node) => ({
      ...node,
      tls: isUnixSocket(node.http) ? undefined : await tlsFor(flags, context, node.tls),
    })),
  )
  if (first !== undefined) return [first, ...others]
  if (isNamed || values['http-port'] === 0) {
    const message = `no node is running in ${directory}`
    throw storageError('connectionFailed', { message, healsByItself: false, hint: TARGET_HINT })
  }
  const local = localHost(values.host)
  const host = local === values.host ? local : (values['advertise-host'] ?? local)
  // HTTP first: it identifies the server before the password is sent to port 6379, which may belong to Redis.
  const http = { host, port: values['http-port'] }
  return [{ who: 'the node', http, expectedId: values['node-id'], tls: await findTls(flags, context) }]
}

/**
 * Finds nodes in the default directories. Omits those that do not match the settings, because they are unrelated nodes in
 * the working directory.
 */
async function inDefaultDirectories(settings: ResolvedOptions): Promise<readonly LocalNode[]> {
  if (isSet(settings, 'data-dir')) return []
  const { values } = settings
  const nodes = await findLocalNodes([
    values['data-dir'],
    ...(values.config === null ? [DEMO_DIRECTORY] : []),
  ])
  return nodes.filter(
    ({ nodeId, http }) =>
      (values['node-id'] ?? nodeId) === nodeId &&
      (!isSet(settings, 'host') || localHost(values.host) === http.host) &&
      (!isSet(settings, 'http-port') || [0, http.port].includes(values['http-port'])),
  )
}

function isReadable(directory: string): boolean {
  try {
    accessSync(directory, constants.R_OK | constants.X_OK)
    return true
  } catch {
    return false
  }
}

async function atAddress(text: string, where: string, tls: TlsSettings | undefined): Promise<Candidate> {
  const address = readAddress(text, /^rediss?:\/\//.test(text) ? 'redis' : 'http', where)
  return { who: 'the node', tls, [await detectProtocol({ address, tls })]: address }
}

/** Parses an address. Also accepts the URLs that a node prints when it starts serving. */
function readAddress(text: string, protocol: Protocol, where: string): Address {
  const address = parseAddress(
    text.replaceAll(/^(https?|rediss?):\/\/|\/$/g, ''),
    OPTIONS[`${protocol}-port`].default ?? 0,
  )
  if (address !== null) return address
  throw configurationError([
    text.includes('@')
      ? {
          where,
          message: 'the address contains credentials',
          allowed: 'use --password-file or HOLDFAST_PASSWORD',
        }
      : {
          where,
          message: `${JSON.stringify(text)} is not an address`,
          allowed: 'it must be HOST or HOST:PORT',
        },
  ])
}
