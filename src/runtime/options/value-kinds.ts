/**
 * The value types of options: the text form for flags and environment variables, the accepted YAML types, and
 * the description of the allowed values.
 *
 * `parse` returns null for invalid input and never guesses. The caller knows the source of the text and
 * builds the error.
 */

import { pathToFileURL } from 'node:url'
import { isNodeId, type NodeId } from '../../base/ids.ts'
import { type Address, isUnixSocket } from '../../env/network.ts'
import { isDirectoryPath, parseObjectUrl } from '../../env-node/object-store/object-url.ts'
import { parseNotificationFlags } from '../../redis/keyspace-notifications.ts'
import { BackupKey } from '../../server/backup/objects/backup-key.ts'
import { isZone } from '../../state/cluster/catalog.ts'
import { parseDuration, parseSize, showDuration, showSize } from './quantities.ts'
import { REPLACEMENT_CHARACTER } from './text-file.ts'

export const DEFAULT_PEER_PORT = 7400

export type YamlType = 'text' | 'number' | 'boolean' | 'list'

export type ValueKind<Value> = {
  /** The value's placeholder in the help, such as `PORT`. Empty for a switch, which takes no value on the command line. */
  readonly placeholder: string
  /** Describes the allowed values, in words that complete the sentence "… must be". */
  readonly allowed: string
  /** Text and numbers are accepted for every kind; a number is parsed as written unless `number` is listed. */
  readonly yamlTypes: readonly YamlType[]
  /** A leading `~` is expanded. */
  readonly isPath?: true
  parse(text: string): Value | null
  /** Formats a value as an operator would write it. */
  show(value: Value): string
}

const HOST_PATTERN =
  /^(?=.{1,253}$)[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?(\.[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?)*\.?$/
const IPV6_PATTERN = /^(?=.*:.*:)[0-9A-Fa-f:]{2,39}(%[A-Za-z0-9_.-]+)?$|^[0-9A-Fa-f:]+:\d{1,3}(\.\d{1,3}){3}$/

export const portKind: ValueKind<number> = integerKind(
  0,
  65_535,
  'PORT',
  'a port from 0 to 65535 (0 picks a free port)',
)

export const hostKind: ValueKind<string> = {
  placeholder: 'HOST',
  allowed: 'a host name or an IP address, without a port',
  yamlTypes: ['text'],
  parse: (text) => (isHost(text) ? text : null),
  show: (value) => value,
}

export const nodeIdKind: ValueKind<NodeId> = {
  placeholder: 'ID',
  allowed: '1 to 64 of the characters A-Z a-z 0-9 _ -',
  yamlTypes: ['text'],
  parse: (text) => (isNodeId(text) ? text : null),
  show: (value) => value,
}

export const clusterIdKind: ValueKind<string> = {
  placeholder: 'ID',
  allowed: '32 hexadecimal digits, as holdfast backup list shows them',
  yamlTypes: ['text'],
  parse: (text) => (/^[0-9a-f]{32}$/.test(text) ? text : null),
  show: (value) => value,
}

export const zoneKind: ValueKind<string> = {
  placeholder: 'NAME',
  allowed: '1 to 64 of the characters A-Z a-z 0-9 _ - .',
  yamlTypes: ['text'],
  parse: (text) => (isZone(text) ? text : null),
  show: (zone) => zone,
}

export const serviceNameKind: ValueKind<string> = {
  placeholder: 'NAME',
  allowed: "1 to 128 letters, digits, '.', '_' or '-'",
  yamlTypes: ['text', 'number'],
  parse: (text) => (/^[\w.-]{1,128}$/.test(text) ? text : null),
  show: (name) => name,
}

export const notificationFlagsKind: ValueKind<string> = {
  placeholder: 'FLAGS',
  allowed: 'letters from KEAg$lshzxetdmn',
  yamlTypes: ['text'],
  parse: (text) => (parseNotificationFlags(text) === null ? null : text),
  show: (flags) => flags,
}

export const pathKind: ValueKind<string> = {
  placeholder: 'PATH',
  allowed: 'a non-empty path',
  isPath: true,
  yamlTypes: ['text'],
  parse: (text) => (text === '' || text.includes('\0') ? null : text),
  show: (value) => value,
}

export const secretKind: ValueKind<string> = {
  placeholder: 'PASSWORD',
  allowed: '1 to 512 bytes of valid UTF-8',
  yamlTypes: ['text'],
  parse: (text) =>
    text === '' || Buffer.byteLength(text) > 512 || text.includes(REPLACEMENT_CHARACTER) ? null : text,
  show: () => '(secret)',
}

export const httpUrlKind: ValueKind<string> = {
  placeholder: 'URL',
  allowed: 'an http:// or https:// URL',
  yamlTypes: ['text'],
  parse: (text) => (/^https?:$/.test(URL.parse(text)?.protocol ?? '') ? text : null),
  show: (value) => value,
}

export const webhookKind: ValueKind<string> = {
  ...httpUrlKind,
  // A webhook URL often contains the receiver's access token.
  show: () => '(secret)',
}

export const backupKeyKind: ValueKind<string> = {
  placeholder: 'KEY',
  allowed: '64 hexadecimal digits',
  yamlTypes: ['text'],
  parse: (text) => (BackupKey.parse(text) === null ? null : text),
  show: () => '(secret)',
}

export const storeKind: ValueKind<string> = {
  placeholder: 'URL',
  allowed:
    'a directory, file:///path, s3://bucket/prefix, azure://container/prefix?account=name or gs://bucket/prefix',
  yamlTypes: ['text'],
  isPath: true,
  parse: (text) => (isObjectUrl(toStoreUrl(text)) ? toStoreUrl(text) : null),
  show: (value) => value,
}

export const switchKind: ValueKind<boolean> = {
  placeholder: '',
  allowed: 'true or false',
  yamlTypes: ['boolean'],
  parse: (text) => (/^(true|yes|on|1)$/i.test(text) ? true : /^(false|no|off|0)$/i.test(text) ? false : null),
  show: (value) => String(value),
}

export const addressesKind: ValueKind<readonly Address[]> = {
  placeholder: 'HOST[:PORT],…',
  allowed: `comma-separated host[:port] addresses (default port ${DEFAULT_PEER_PORT})`,
  yamlTypes: ['text', 'list'],
  parse: (text) => parseList(text, (part) => parseAddress(part, DEFAULT_PEER_PORT)),
  show: (value) => value.map(showAddress).join(','),
}

export const nodeAddressesKind: ValueKind<ReadonlyMap<NodeId, Address>> = {
  placeholder: 'ID=HOST:PORT,…',
  allowed: 'comma-separated ID=host:port pairs, each node ID once',
  yamlTypes: ['text', 'list'],
  parse: (text) => {
    const pairs = parseList(text, (part) => {
      const [, id = '', rest = ''] = /^([^=]*)=(.*)$/.exec(part) ?? []
      const address = parseAddress(rest)
      return isNodeId(id) && address !== null ? ([id, address] as const) : null
    })
    const addresses = new Map(pairs)
    return addresses.size === pairs?.length ? addresses : null
  },
  show: (value) => [...value].map(([id, address]) => `${id}=${showAddress(address)}`).join(','),
}

export function integerKind(
  min: number,
  max: number,
  placeholder: string,
  allowed: string,
): ValueKind<number> {
  return {
    placeholder,
    allowed,
    yamlTypes: ['number'],
    parse: (text) => {
      return inRange(/^\d{1,15}$/.test(text) ? Number(text) : null, min, max)
    },
    show: (value) => String(value),
  }
}

export function choiceKind<const Choice extends string>(
  choices: readonly Choice[],
  aliases: Readonly<Record<string, NoInfer<Choice>>> = {},
): ValueKind<Choice> {
  return {
    placeholder: choices.join('|'),
    allowed: `one of ${choices.join(', ')}`,
    yamlTypes: ['text'],
    parse: (text) =>
      choices.find(
        (choice) => choice.toLowerCase() === text.toLowerCase() || choice === aliases[text.toLowerCase()],
      ) ?? null,
    show: (value) => value,
  }
}

/** One or more of `choices`, each at most once. */
export function choicesKind<const Choice extends string>(
  choices: readonly Choice[],
): ValueKind<readonly Choice[]> {
  const one = choiceKind(choices)
  return {
    placeholder: 'LIST',
    allowed: `one or more of ${choices.join(', ')}, separated by commas`,
    yamlTypes: ['text', 'list'],
    parse: (text) => {
      const found = parseList(text, (part) => one.parse(part))
      return found === null || new Set(found).size !== found.length ? null : found
    },
    show: (value) => value.join(','),
  }
}

/** Milliseconds. The unit is required because a bare `30` is ambiguous. */
export function durationKind(minMs: number, maxMs: number): ValueKind<number> {
  return {
    placeholder: 'DURATION',
    allowed: `a duration with a unit (ms, s, m, h, d, w) from ${showDuration(minMs)} to ${showDuration(maxMs)}`,
    yamlTypes: ['text'],
    parse: (text) => inRange(parseDuration(text), minMs, maxMs),
    show: showDuration,
  }
}

/** A size in bytes. */
export function sizeKind(minBytes: number, maxBytes: number): ValueKind<number> {
  return {
    placeholder: 'SIZE',
    allowed: `a size in bytes or with a unit (KB, MB, GB, TB, KiB, MiB, GiB, TiB) from ${showSize(minBytes)} to ${showSize(maxBytes)}`,
    yamlTypes: ['text'],
    parse: (text) => inRange(parseSize(text), minBytes, maxBytes),
    show: showSize,
  }
}

/** Converts a directory path to a `file:` URL. Text with a scheme is returned unchanged. */
export function toStoreUrl(text: string): string {
  return isDirectoryPath(text) ? pathToFileURL(text).href : text
}

function isObjectUrl(text: string): boolean {
  try {
    parseObjectUrl(text)
    return true
  } catch {
    return false
  }
}

export function isHost(text: string): boolean {
  if (IPV6_PATTERN.test(text)) return true
  if (/^[\d.]+$/.test(text)) return isIpv4(text)
  return HOST_PATTERN.test(text)
}

/** `host:port`, with an IPv6 host in brackets. The port is optional if there is a default. */
export function parseAddress(text: string, defaultPort = 0): Address | null {
  const match = /^(?:\[([^\]]+)\]|([^:]+))(?::(\d{1,5}))?$/.exec(text)
  const host = match?.[1] ?? match?.[2]
  const port = Number(match?.[3] ?? defaultPort)
  if (host === undefined || !isHost(host) || port < 1 || port > 65_535) return null
  return { host, port }
}

export function showAddress({ host, port }: Address): string {
  if (isUnixSocket({ host, port })) return host
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}

function isIpv4(text: string): boolean {
  const parts = text.split('.')
  return parts.length === 4 && parts.every((part) => /^\d{1,3}$/.test(part) && Number(part) <= 255)
}

function parseList<Item>(text: string, parseItem: (text: string) => Item | null): readonly Item[] | null {
  const items: Item[] = []
  for (const part of text.split(',')) {
    const item = parseItem(part.trim())
    if (item === null) return null
    items.push(item)
  }
  return items
}

function inRange(value: number | null, min: number, max: number): number | null {
  return value !== null && value >= min && value <= max ? value : null
}
