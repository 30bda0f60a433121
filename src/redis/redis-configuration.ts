/**
 * The parameters of CONFIG GET and CONFIG SET.
 *
 * Some can be changed at run time. The others are constants that describe this server in Redis terms, because
 * clients and tools read them (redis-benchmark: `save`, `appendonly`). A parameter that would have no effect
 * is not listed. Changes last until the process ends.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../base/bytes.ts'
import { DATABASE_COUNT } from '../state/keys/keyspace/databases.ts'
import { parseInteger } from '../state/keys/numbers/integers.ts'
import {
  formatNotificationFlags,
  NOTIFICATION_FLAGS_ERROR,
  parseNotificationFlags,
} from './keyspace-notifications.ts'
import { lowerCase } from './lower-case.ts'
import type { SlowLogSettings } from './monitoring/command-statistics.ts'
import { MAX_BULK_BYTES, type ParserLimits } from './resp/resp-parser.ts'

/** The current values, which change only through `set`. */
export interface RedisConfiguration extends ParserLimits {
  /** Empty: no password is required. */
  readonly password: ByteString
  readonly maxClients: number
  /** Closes clients that have been idle for this long; 0: never. */
  readonly idleTimeoutSeconds: number
  readonly slowLog: SlowLogSettings
  readonly isClustered: boolean
  /** The service name that SENTINEL reports. */
  readonly sentinelName: string
  /** The maximum number of keys in the client tracking table. If 0, only the table's memory is limited. */
  readonly trackingKeysMax: number
  /** `notify-keyspace-events`, with `A` expanded. */
  readonly notificationFlags: string
  /** The sorted lower-case names. */
  readonly names: readonly string[]
  /** The value as CONFIG GET shows it; null when there is no such parameter. */
  get(name: string): ByteString | null
  /** Sets all parameters or none. Names are case-insensitive. On failure, returns the invalid parameter and the reason. */
  set(changes: readonly (readonly [name: string, value: ByteString])[]): ConfigurationFault | null
}

export type ConfigurationFault =
  | { readonly kind: 'unknown'; readonly name: string }
  | { readonly kind: 'refused'; readonly name: string; readonly reason: string }

export type RedisConfigurationSetup = {
  readonly host: string
  /** A function, because the operating system may choose the port only when the listener opens. */
  readonly port: () => number
  readonly dataDirectory: string
  readonly password: ByteString
  readonly maxClients?: number
  readonly isClustered?: boolean
  readonly sentinelName?: string | undefined
  readonly notificationFlags?: string
}

export const DEFAULT_SENTINEL_NAME = 'mymaster'
export const MAX_CLIENTS = 10_000
const MAX_CLIENTS_LIMIT = 65_536
const MIN_BULK_BYTES = 1024 * 1024
const MAX_IDLE_TIMEOUT_SECONDS = 2_147_483_647

/** The default slow log threshold, as in Redis. */
const SLOWER_THAN_US = 10_000
const TRACKING_KEYS_MAX = 1_000_000
const SLOW_ENTRIES = 128
const SLOW_ENTRIES_MAX = 10_000

type Values = {
  password: ByteString
  maxClients: number
  idleTimeoutSeconds: number
  maxBulkBytes: number
  trackingKeysMax: number
  slowLog: SlowLogSettings
  notificationFlags: string
}

/** Returns the change, or why the value is invalid. */
type Parse = (value: ByteString, values: Values) => Partial<Values> | string
/** A parameter without `parse` accepts only its current value. */
type Parameter = { readonly show: (values: Values) => ByteString; readonly parse?: Parse }

class Configuration implements RedisConfiguration {
  readonly #parameters: ReadonlyMap<string, Parameter>
  readonly names: readonly string[]
  readonly isClustered: boolean
  readonly sentinelName: string
  #values: Values

  constructor(setup: RedisConfigurationSetup) {
    this.#parameters = parameterTable(setup)
    this.names = [...this.#parameters.keys()].sort()
    this.isClustered = setup.isClustered ?? false
    this.sentinelName = setup.sentinelName ?? DEFAULT_SENTINEL_NAME
    this.#values = {
      trackingKeysMax: TRACKING_KEYS_MAX,
      password: setup.password,
      maxClients: setup.maxClients ?? MAX_CLIENTS,
      idleTimeoutSeconds: 0,
      notificationFlags:
        parseNotificationFlags(setup.notificationFlags ?? '') ?? assert.fail(NOTIFICATION_FLAGS_ERROR),
      maxBulkBytes: MAX_BULK_BYTES,
      slowLog: { slowerThanUs: SLOWER_THAN_US, entriesMax: SLOW_ENTRIES },
    }
    assert(this.#values.maxClients >= 1 && this.#values.maxClients <= MAX_CLIENTS_LIMIT)
  }

  get password(): ByteString {
    return this.#values.password
  }

  get maxClients(): number {
    return this.#values.maxClients
  }

  get idleTimeoutSeconds(): number {
    return this.#values.idleTimeoutSeconds
  }

  get maxBulkBytes(): number {
    return this.#values.maxBulkBytes
  }

  get trackingKeysMax(): number {
    return this.#values.trackingKeysMax
  }

  get slowLog(): SlowLogSettings {
    return this.#values.slowLog
  }

  get notificationFlags(): string {
    return this.#values.notificationFlags
  }

  get(name: string): ByteString | null {
    return this.#parameters.get(name)?.show(this.#values) ?? null
  }

  set(changes: readonly (readonly [name: string, value: ByteString])[]): ConfigurationFault | null {
    const seen = new Map<string, { readonly parse: Parse; readonly value: ByteString }>()
    for (const [sentName, value] of changes) {
      const name = lowerCase(sentName)
      const parameter = this.#parameters.get(name)
      if (parameter === undefined) return { kind: 'unknown', name: sentName }
      const isUnchanged = lowerCase(value) === lowerCase(parameter.show(this.#values))
      const parse = parameter.parse ?? (isUnchanged ? () => ({}) : null)
      if (parse === null) return { kind: 'refused', name, reason: "can't set immutable config" }
      if (seen.has(name)) return { kind: 'refused', name, reason: 'duplicate parameter' }
      seen.set(name, { parse, value })
    }
    let values = this.#values
    for (const [name, { parse, value }] of seen) {
      const change = parse(value, values)
      if (typeof change === 'string') return { kind: 'refused', name, reason: change }
      values = { ...values, ...change }
    }
    this.#values = values
    return null
  }
}

export function createRedisConfiguration(setup: RedisConfigurationSetup): RedisConfiguration {
  return new Configuration(setup)
}

function parameterTable(setup: RedisConfigurationSetup): Map<string, Parameter> {
  const parameters = new Map<string, Parameter>()
  const fixed: readonly (readonly [string, ByteString])[] = [
    ['appendfsync', 'always'],
    ['appendonly', 'yes'],
    ['bind', setup.host],
    ['cluster-enabled', setup.isClustered === true ? 'yes' : 'no'],
    ['databases', String(DATABASE_COUNT)],
    ['dir', setup.dataDirectory],
    ['maxmemory', '0'],
    ['maxmemory-policy', 'noeviction'],
    ['save', ''],
  ]
  for (const [name, value] of fixed) parameters.set(name, { show: () => value })
  parameters.set('port', { show: () => String(setup.port()) })

  parameters.set('requirepass', { show: (values) => values.password, parse: (password) => ({ password }) })
  parameters.set('notify-keyspace-events', {
    show: (values) => formatNotificationFlags(values.notificationFlags),
    parse: (text) => {
      const notificationFlags = parseNotificationFlags(text)
      return notificationFlags === null ? NOTIFICATION_FLAGS_ERROR : { notificationFlags }
    },
  })
  parameters.set('maxclients', {
    show: (values) => String(values.maxClients),
    parse: (text) => parseNumber(text, 1, MAX_CLIENTS_LIMIT, (maxClients) => ({ maxClients })),
  })
  parameters.set('timeout', {
    show: (values) => String(values.idleTimeoutSeconds),
    parse: (text) =>
      parseNumber(text, 0, MAX_IDLE_TIMEOUT_SECONDS, (idleTimeoutSeconds) => ({ idleTimeoutSeconds })),
  })
  parameters.set('proto-max-bulk-len', {
    show: (values) => String(values.maxBulkBytes),
    parse: (text) => parseBytes(text, MIN_BULK_BYTES, MAX_BULK_BYTES, (maxBulkBytes) => ({ maxBulkBytes })),
  })
  parameters.set('slowlog-log-slower-than', {
    show: ({ slowLog }) => String(slowLog.slowerThanUs),
    parse: (text, { slowLog }) =>
      parseNumber(text, -1, Number.MAX_SAFE_INTEGER, (slowerThanUs) => ({
        slowLog: { ...slowLog, slowerThanUs },
      })),
  })
  parameters.set('slowlog-max-len', {
    show: ({ slowLog }) => String(slowLog.entriesMax),
    parse: (text, { slowLog }) =>
      parseNumber(text, 0, SLOW_ENTRIES_MAX, (entriesMax) => ({ slowLog: { ...slowLog, entriesMax } })),
  })
  parameters.set('tracking-table-max-keys', {
    show: (values) => String(values.trackingKeysMax),
    parse: (text) =>
      parseNumber(text, 0, Number.MAX_SAFE_INTEGER, (trackingKeysMax) => ({ trackingKeysMax })),
  })
  return parameters
}

type Apply = (value: number) => Partial<Values>

function parseNumber(text: ByteString, min: number, max: number, apply: Apply): Partial<Values> | string {
  const value = parseInteger(text)
  if (value === null) return "argument couldn't be parsed into an integer"
  return value < min || value > max ? outOfRange(min, max) : apply(Number(value))
}

const BYTE_UNITS: Readonly<Record<string, number>> = {
  '': 1,
  b: 1,
  k: 1000,
  kb: 1024,
  m: 1_000_000,
  mb: 1024 ** 2,
  g: 1_000_000_000,
  gb: 1024 ** 3,
}

function parseBytes(text: ByteString, min: number, max: number, apply: Apply): Partial<Values> | string {
  const match = /^(\d{1,15})([a-z]{0,2})$/i.exec(text)
  const unit = BYTE_UNITS[(match?.[2] ?? 'none').toLowerCase()]
  if (match === null || unit === undefined) return 'argument must be a memory value'
  const value = Number(match[1]) * unit
  return value < min || value > max ? outOfRange(min, max) : apply(value)
}

function outOfRange(min: number, max: number): string {
  return `argument must be between ${min} and ${max} inclusive`
}
