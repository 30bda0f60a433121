/**
 * `endpoints.json` in the data directory holds the addresses of the running node. It exists only while the
 * node serves, so callers can wait for it to detect startup. A killed node leaves it behind, which is why it
 * includes the PID.
 */
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { isNodeId, type NodeId } from '../base/ids.ts'
import type { Address } from '../env/network.ts'
import { rename } from '../env-node/files/busy-files.ts'

export const ENDPOINTS_FILE = 'endpoints.json'
/** Has the same content while a node waits for the upgrade of an old cluster, so that admin commands find it. */
export const WAITING_FILE = 'waiting.json'

export type Endpoints = {
  readonly nodeId: NodeId
  readonly pid: number
  readonly redis: Address
  /** null: this version serves no Milvus clients. */
  readonly milvus: Address | null
  readonly http: Address
  readonly peer: Address
  /** Absent: the node has no port for eRaft's clients. */
  readonly eraft?: Address
  /** Absent: the client ports do not use TLS. */
  readonly tls?: EndpointsTls
}

export type EndpointsTls = {
  /** The node's `client-tls-dir`. */
  readonly directory: string
  readonly requiresClientCertificate: boolean
}

/** On a nearly full disk, a compaction that starts with its engine can take all free space until it ends or fails. */
const FULL_DISK = { attempts: 150, pauseMs: 100 }

/** Atomic: writes a temporary file and renames it. No sync is needed, because the file is obsolete after a crash. */
export async function writeEndpoints(
  directory: string,
  endpoints: Endpoints,
  file = ENDPOINTS_FILE,
): Promise<void> {
  const target = join(directory, file)
  for (let attempt = 1; ; attempt++) {
    try {
      await writeFile(`${target}.tmp`, `${JSON.stringify(endpoints, null, 2)}\n`)
      return await rename(`${target}.tmp`, target)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOSPC' || attempt === FULL_DISK.attempts) throw error
      await sleep(FULL_DISK.pauseMs)
    }
  }
}

export async function removeEndpoints(directory: string, file = ENDPOINTS_FILE): Promise<void> {
  await rm(join(directory, file), { force: true })
}

/** null if the file is missing or was not written by Holdfast. */
export async function readEndpoints(directory: string, file = ENDPOINTS_FILE): Promise<Endpoints | null> {
  let value: unknown
  try {
    value = JSON.parse(await readFile(join(directory, file), 'utf8'))
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (error instanceof SyntaxError || code === 'ENOENT' || code === 'ENOTDIR') return null
    throw error
  }
  return isEndpoints(value) ? value : null
}

function isEndpoints(value: unknown): value is Endpoints {
  if (typeof value !== 'object' || value === null) return false
  const { nodeId, pid, redis, milvus, http, peer, tls } = value as Record<string, unknown>
  if (tls !== undefined && typeof (tls as Partial<EndpointsTls> | null)?.directory !== 'string') return false
  const isNamed = typeof nodeId === 'string' && isNodeId(nodeId) && Number.isSafeInteger(pid)
  return isNamed && [redis, http, peer].every(isAddress) && (milvus === null || isAddress(milvus))
}

function isAddress(value: unknown): value is Address {
  if (typeof value !== 'object' || value === null) return false
  const { host, port } = value as Record<string, unknown>
  return (
    typeof host === 'string' && Number.isInteger(port) && (port as number) > 0 && (port as number) < 65_536
  )
}
