/**
 * Validates the facts in a join request. They are external input that ends up in every node's catalog, so they are
 * checked before they are proposed.
 */
import { MalformedBytes } from '../../base/byte-reader.ts'
import type { VersionRange } from '../../base/format-versions.ts'
import { isNodeId } from '../../base/ids.ts'
import { type Endpoint, isZone, type NodeFacts } from '../../state/cluster/catalog.ts'

const JOIN_TOKEN_PATTERN = /^[0-9a-f]{32}$/
/** The maximum length of a DNS name. */
const HOST_LENGTH_MAX = 253
const PORT_MAX = 65_535

export function checkFacts(value: unknown): NodeFacts {
  const record = recordOf(value, 'a node')
  const { nodeId, joinToken, processId } = record
  if (typeof nodeId !== 'string' || !isNodeId(nodeId)) throw new MalformedBytes('a node with an invalid id')
  if (typeof joinToken !== 'string' || !JOIN_TOKEN_PATTERN.test(joinToken))
    throw new MalformedBytes('a node with an invalid token')
  if (!Number.isSafeInteger(processId)) throw new MalformedBytes('a node with an invalid process id')
  return {
    nodeId,
    joinToken,
    peer: endpointOf(record['peer']),
    redis: endpointOf(record['redis']),
    http: record['http'] === null ? null : endpointOf(record['http']),
    processId: processId as number,
    ...(record['eraft'] === undefined ? {} : { eraft: endpointOf(record['eraft']) }),
    ...(record['zone'] === undefined ? {} : { zone: zoneOf(record['zone']) }),
    ...(record['isGatewayOnly'] === true ? { isGatewayOnly: true } : {}),
    ...(record['versions'] === undefined ? {} : { versions: versionsOf(record['versions']) }),
  }
}

function zoneOf(value: unknown): string {
  if (typeof value !== 'string' || !isZone(value)) throw new MalformedBytes('a node with an invalid zone')
  return value
}

function versionsOf(value: unknown): VersionRange {
  const { min, max } = recordOf(value, 'a version range') as VersionRange
  if (!Number.isSafeInteger(min) || !Number.isSafeInteger(max) || min < 1 || max < min)
    throw new MalformedBytes('a node with an invalid version range')
  return { min, max }
}

function endpointOf(value: unknown): Endpoint {
  const { host, port } = recordOf(value, 'an address')
  if (typeof host !== 'string' || host === '' || host.length > HOST_LENGTH_MAX)
    throw new MalformedBytes('an address with an invalid host')
  if (!Number.isSafeInteger(port) || (port as number) < 1 || (port as number) > PORT_MAX)
    throw new MalformedBytes('an address with an invalid port')
  return { host, port: port as number }
}

function recordOf(value: unknown, what: string): Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw new MalformedBytes(`${what} that is not an object`)
  return value as Record<string, unknown>
}
