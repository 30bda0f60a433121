/**
 * Both ends of a read of a shard on another node (docs/internals/formats/peer-messages.md). The serving node stops a read when the
 * gateway cancels it or disconnects.
 *
 * Failure model: a null reply means that the node cannot serve the read now. A lost cancellation only costs CPU time.
 */

import type { ByteReader } from '../../../base/byte-reader.ts'
import type { ByteString } from '../../../base/bytes.ts'
import type { CancelSignal } from '../../../base/cancellation.ts'
import { StorageError } from '../../../base/errors/errors.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { ReplicaId } from '../../../base/ids.ts'
import { MEMORY_COSTS, type MemoryLeases, UNLIMITED_LEASES } from '../../../base/memory-lease.ts'
import type { Clock } from '../../../env/clock.ts'
import type { Logger } from '../../../env/logger.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import type { Respond, Transport } from '../../../replica/transport/transport.ts'
import { readReply, readRequest, writeReply, writeRequest } from '../../views/view-codec.ts'
import type { ViewReply, ViewRequest } from '../../views/view-messages.ts'
import type { ShardHolders } from '../shards/shard-holders.ts'
import { readLeased } from './leased-reads.ts'
import { choiceAsText } from './release-12-filters.ts'

const GATEWAY_CHECK_MS = 1_000
const HOLDER_CHECK_MS = 100

export type RemoteReadSources = {
  readonly clock: Clock
  readonly logger: Logger
  readonly clusterVersion: () => number
  readonly transport: Pick<Transport, 'handle' | 'request' | 'isConnected'>
  readonly workingMemory?: MemoryLeases
  readonly watchHolder?: ShardHolders['watch']
}

export type ShardRead = {
  readonly shard: ByteString
  readonly request: ViewRequest
  /** The view must have applied every record batch below this sequence. */
  readonly next: number
  readonly signal: CancelSignal | undefined
  /** The replica declines unless the indexes that the read may use are ready. */
  readonly needsWarmView?: boolean
}

type LocalRead = (read: ShardRead) => Promise<ViewReply | null>

export class RemoteReads {
  readonly #sources: RemoteReadSources
  readonly #readLocally: LocalRead
  /** The reads that this node is serving, by gateway and read id. */
  readonly #serving = new Map<string, AbortController>()
  #lastId = 0

  constructor(sources: RemoteReadSources, readLocally: LocalRead) {
    this.#sources = sources
    this.#readLocally = readLocally
    sources.transport.handle(RequestKind.askShard, (from, body, respond) => this.#serve(from, body, respond))
    sources.transport.handle(RequestKind.cancelShardRead, (from, body, respond) => {
      this.#serving.get(`${from} ${body.varint()}`)?.abort()
      respond(() => {})
    })
  }

  async ask(holder: ReplicaId, read: ShardRead): Promise<ViewReply | null> {
    const { shard, request, next, signal, needsWarmView } = read
    const { clock, transport, watchHolder, clusterVersion } = this.#sources
    const needsText = 'choice' in request && clusterVersion() < FEATURE_VERSIONS.filterTrees
    signal?.throwIfAborted()
    const id = ++this.#lastId
    const { promise, resolve } = Promise.withResolvers<ViewReply | null>()
    const cancel = (): void => {
      transport.request(
        RequestKind.cancelShardRead,
        holder,
        (writer) => writer.varint(id),
        () => {},
      )
      resolve(null)
    }
    signal?.addEventListener('abort', cancel)
    transport.request(
      RequestKind.askShard,
      holder,
      (writer) => {
        writer.byteString(shard)
        writer.varint(next)
        writeRequest(needsText ? { ...request, choice: choiceAsText(request.choice) } : request, writer)
        writer.varint(id)
        if (needsWarmView) writer.varint(1)
      },
      (body) => resolve(body === null ? null : readReply(body)),
    )
    // A read of a snapshot stays with the only node that holds it.
    const shouldAbandon = request.snapshot?.step === 'read' ? null : watchHolder?.(holder, shard, request)
    const check = (): void => {
      if (shouldAbandon?.() === true) cancel()
      else timer = clock.setTimer(HOLDER_CHECK_MS, check)
    }
    let timer = clock.setTimer(HOLDER_CHECK_MS, check)
    const reply = await promise
    timer.cancel()
    signal?.removeEventListener('abort', cancel)
    signal?.throwIfAborted()
    if (reply?.kind === 'failed') throw new Error(`the read failed on another node: ${reply.message}`)
    return reply
  }

  #serve(from: ReplicaId | null, body: ByteReader, respond: Respond): void {
    const controller = new AbortController()
    const { signal } = controller
    const read = { shard: body.byteString(), next: body.varint(), request: readRequest(body), signal }
    // Each gateway numbers its own clients.
    if (read.request.client !== undefined) read.request.client = `${from} ${read.request.client}`
    // Ids start at 1, so no cancellation names a read that came without one.
    const name = `${from} ${body.remaining > 0 ? body.varint() : 0}`
    const needsWarmView = body.remaining > 0 && body.varint() === 1
    this.#serving.set(name, controller)
    const stopWatching = this.#watchGateway(from, controller)
    const lease = (this.#sources.workingMemory ?? UNLIMITED_LEASES).open(MEMORY_COSTS.peer)
    signal.addEventListener('abort', () => lease.release())
    const finish = (reply: ViewReply | null): void => {
      stopWatching()
      if (this.#serving.get(name) === controller) this.#serving.delete(name)
      respond(reply === null ? null : (writer) => writeReply(reply, writer))
      lease.release()
    }
    readLeased(lease, 'result', read.request, (request) =>
      this.#readLocally({ ...read, request, needsWarmView }),
    ).then(finish, (error: unknown) => finish(signal.aborted ? null : this.#failure(error)))
  }

  /**
   * Returns null for a temporary error, so that the gateway retries. Any other error would recur on every node, so it is
   * returned to the gateway.
   */
  #failure(error: unknown): ViewReply | null {
    if (error instanceof StorageError && error.type === 'temporary') return null
    if (error instanceof StorageError && error.name === 'memoryExhausted')
      return error.healsByItself ? null : { kind: 'refused', message: `on another node: ${error.message}` }
    this.#sources.logger.error('rows could not be read for another node', { error })
    return { kind: 'failed', message: error instanceof Error ? error.message : String(error) }
  }

  /** Aborts the read if the gateway disconnects. Returns a function that stops watching. */
  #watchGateway(gateway: ReplicaId | null, controller: AbortController): () => void {
    const { clock, transport } = this.#sources
    if (gateway === null || !transport.isConnected(gateway)) return () => {}
    const check = (): void => {
      if (transport.isConnected(gateway)) timer = clock.setTimer(GATEWAY_CHECK_MS, check)
      else controller.abort()
    }
    let timer = clock.setTimer(GATEWAY_CHECK_MS, check)
    return () => timer.cancel()
  }
}
