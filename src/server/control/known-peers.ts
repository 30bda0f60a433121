/**
 * `peers.json` in the data directory: the last known addresses of the cluster's members. A node that lost its engines has no
 * catalog, and if it was removed meanwhile no peer connects to it, so it needs an address to learn of its removal.
 * `restore-on-corruption` also relies on the file, so a catalog that predates a listed member never overwrites it.
 */
import type { ReplicaId } from '../../base/ids.ts'
import type { Disk } from '../../env/disk.ts'
import type { Logger } from '../../env/logger.ts'
import type { Address } from '../../env/network.ts'
import type { Catalog } from '../../state/cluster/catalog.ts'
import { readAdvice, writeAdvice } from '../../storage/advice-file.ts'

export const PEERS_FILE = 'peers.json'
const PORT_MAX = 65_535

export class KnownPeers {
  readonly #disk: Disk
  readonly #logger: Logger
  /** The file's contents, as far as this process knows. */
  #written = ''
  /** The highest replica ID that the file has listed. Null until the file has been read. */
  #newestMember: number | null = null
  /** The catalog whose write failed. */
  #unwritten: Catalog | null = null
  /** Serializes reads and writes of the file. */
  #queue: Promise<unknown> = Promise.resolve()

  constructor(world: { readonly disk: Disk; readonly logger: Logger }) {
    this.#disk = world.disk
    this.#logger = world.logger
  }

  recall(): Promise<ReadonlyMap<ReplicaId, Address>> {
    const reading = this.#queue.then(() => this.#read())
    this.#queue = reading
    return reading
  }

  keep(catalog: Catalog): void {
    this.#queue = this.#queue.then(() => this.#write(catalog))
  }

  /** Repeats a write that failed. */
  retry(): void {
    const catalog = this.#unwritten
    this.#unwritten = null
    if (catalog !== null) this.keep(catalog)
  }

  /** Resolves when no write is in flight. */
  async settle(): Promise<void> {
    await this.#queue
  }

  async #read(): Promise<ReadonlyMap<ReplicaId, Address>> {
    const found = await readAdvice(this.#disk, PEERS_FILE).catch((error: unknown) => {
      this.#logger.warning('the addresses of other nodes could not be read', { error })
      return null
    })
    const peers = new Map(Array.isArray(found) ? found.filter(isPeer) : [])
    this.#newestMember = Math.max(0, ...peers.keys())
    return peers
  }

  async #write(catalog: Catalog): Promise<void> {
    if (this.#newestMember === null) await this.#read()
    if (catalog.nextReplicaId <= (this.#newestMember ?? 0)) return
    const peers = catalog.nodes.map(({ replicaId, peer }) => [replicaId, peer] as const)
    const text = JSON.stringify(peers)
    this.#unwritten = null
    if (text === this.#written) return
    try {
      await writeAdvice(this.#disk, PEERS_FILE, peers)
      this.#written = text
      this.#newestMember = Math.max(...peers.map(([replicaId]) => replicaId))
    } catch (error) {
      this.#written = ''
      this.#unwritten = catalog
      this.#logger.debug('the addresses of other nodes could not be written', { error })
    }
  }
}

/** The number of members in the file, including a restored node that has not announced its address yet. 0 without a valid file. */
export async function countKnownMembers(disk: Disk): Promise<number> {
  const found = await readAdvice(disk, PEERS_FILE)
  return Array.isArray(found) ? found.length : 0
}

function isPeer(found: unknown): found is [ReplicaId, Address] {
  if (!Array.isArray(found) || !Number.isSafeInteger(found[0]) || found[0] < 1) return false
  const { host, port } = (found[1] ?? {}) as Partial<Address>
  return typeof host === 'string' && Number.isInteger(port) && Number(port) > 0 && Number(port) <= PORT_MAX
}
