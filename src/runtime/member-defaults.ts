/** Derives the per-node settings that a config file shared by all nodes cannot contain. */
import { hostname, networkInterfaces } from 'node:os'
import { crc32 } from 'node:zlib'
import { makeNodeId, type NodeId } from '../base/ids.ts'
import type { Address } from '../env/network.ts'

const NODE_ID_LENGTH_MAX = 64

type LocalHost = { readonly name: string; readonly addresses: readonly string[] }

/** The listed host that is an address or the name of this machine; the host name if none or several are. */
export function findOwnHost(members: readonly Address[], local?: LocalHost): string {
  if (members.length === 0) return hostname()
  const { name, addresses } = local ?? describeLocalHost()
  const isOwn = (host: string): boolean => addresses.includes(host) || `${host}.`.startsWith(`${name}.`)
  const [own, other] = new Set(members.map(({ host }) => host).filter(isOwn))
  return own !== undefined && other === undefined ? own : name
}

/** Derives a node ID from an address. The ID stays the same after a disk loss, so that the node replaces its former replica. */
export function nodeIdOfAddress({ host, port }: Address): NodeId {
  const name = `${host}-${port}`.replaceAll(/[^\w-]/g, '-').replace(/^-/, '_')
  if (name.length <= NODE_ID_LENGTH_MAX) return makeNodeId(name)
  const suffix = `-${crc32(name).toString(16)}`
  return makeNodeId(name.slice(0, NODE_ID_LENGTH_MAX - suffix.length) + suffix)
}

function describeLocalHost(): LocalHost {
  const addresses = Object.values(networkInterfaces()).flatMap((all = []) =>
    all.map(({ address }) => address),
  )
  return { name: hostname(), addresses }
}
