/**
 * Asks the rows of a shard, here where this node has them, or else on a node that does.
 *
 * A fresh read first learns from the group how many pieces there are, and then waits until they are in memory: so it sees every
 * write that was acknowledged before it began, whichever node answers.
 */
import type { ByteReader } from '../../base/byte-reader.ts'
import type { ByteString } from '../../base/bytes.ts'
import { StorageError, storageError } from '../../base/errors.ts'
import type { ReplicaId } from '../../base/ids.ts'
import { type Clock, sleep } from '../../env/clock.ts'
import type { Logger } from '../../env/logger.ts'
import { RequestKind } from '../../replica/request-kinds.ts'
import type { Respond, Transport } from '../../replica/transport/transport.ts'
import { expiredBefore } from '../../vector/catalog/row-life.ts'
import { parseHeadReply, ShardStep } from '../../vector/shard/execute-shard.ts'
import type { CollectionViews } from './collection-views.ts'
import type { ShardFeeds } from './shard-feeds.ts'
import type { ShardRouter } from './shard-router.ts'
import { readReply, readRequest, writeReply, writeRequest } from './view-codec.ts'
import type { ViewReply, ViewRequest } from './view-messages.ts'

/** Rows that are being loaded are waited for; clients have their own deadlines. */
const PATIENCE_MS = 10_000
const PAUSE_MS = 20
/** For a replica that is behind, or still loads; then the others are asked. */
const WAIT_MS = 500

export type ShardReaderSources = {
  readonly clock: Clock
  readonly logger: Logger
  readonly transport: Transport
  readonly views: CollectionViews
  readonly feeds: ShardFeeds
  readonly router: ShardRouter
  /** The collection is there, and its rows belong in memory. */
  readonly isLoaded: (shard: ByteString) => boolean
  /** Nodes that have a replica of the shard's group, and can be reached. */
  readonly holdersOf: (shard: ByteString) => readonly ReplicaId[]
}

export class ShardReader {
  readonly #sources: ShardReaderSources
  #isStopped = false

  constructor(sources: ShardReaderSources) {
    this.#sources = sources
    sources.transport.handle(RequestKind.askShard, (_from, body, respond) => this.#serve(body, respond))
  }

  /** Whoever waits for rows is refused soon. */
  stop(): void {
    this.#isStopped = true
  }

  /** `isFresh`: sees all that was acknowledged before; otherwise what is there. */
  async ask(shard: ByteString, request: ViewRequest, isFresh: boolean): Promise<ViewReply> {
    const { clock, router, feeds } = this.#sources
    const untilMs = clock.monotonicMs() + PATIENCE_MS
    const head = isFresh ? parseHeadReply(await router.ask(shard, [ShardStep.head], false)) : null
    const next = head?.next ?? 1
    while (clock.monotonicMs() < untilMs && !this.#isStopped) {
      const reply = await this.#askAnybody(shard, request, next)
      if (reply !== null) return reply
      const shortage = feeds.feedOf(shard)?.shortage ?? null
      if (shortage !== null) throw shortage
      // Whoever asks again learns which of the two it was.
      if (!this.#sources.isLoaded(shard))
        throw storageError('groupUnavailable', {
          message: 'the collection was released or dropped while it was read',
          hint: 'Try again.',
        })
      await sleep(clock, PAUSE_MS)
    }
    throw storageError('groupUnavailable', {
      message: 'the rows of the collection are not in memory yet on any node that can be reached',
      hint: 'Loading takes longer the more rows there are; GetLoadingProgress tells how far it is. Try again.',
    })
  }

  /** While the rows are loaded here, or the replica is far behind, others may have them. */
  async #askAnybody(shard: ByteString, request: ViewRequest, next: number): Promise<ViewReply | null> {
    const here = (): Promise<ViewReply | null> => this.#askHere(shard, request, next)
    const others = (): Promise<ViewReply | null> => this.#askOthers(shard, request, next)
    const isHere = this.#sources.feeds.feedOf(shard)?.isCloseTo(next) === true
    return isHere ? ((await here()) ?? (await others())) : ((await others()) ?? (await here()))
  }

  /** Null: they are not here, or not all of them yet. */
  async #askHere(shard: ByteString, request: ViewRequest, next: number): Promise<ViewReply | null> {
    const { clock, feeds, views } = this.#sources
    const feed = feeds.feedOf(shard)
    if (feed === null || !(await feed.reached(next, WAIT_MS))) return null
    // It may have been closed, or begun anew, since it said so.
    if (feeds.feedOf(shard) !== feed || !feed.isLoaded) return null
    return views.ask(shard, request, expiredBefore(feed.definition.lifeSeconds, clock.wallMs()))
  }

  async #askOthers(shard: ByteString, request: ViewRequest, next: number): Promise<ViewReply | null> {
    for (const holder of this.#sources.holdersOf(shard)) {
      const answer = await this.#askOther(holder, shard, request, next)
      if (answer !== null) return answer
    }
    return null
  }

  async #askOther(
    holder: ReplicaId,
    shard: ByteString,
    request: ViewRequest,
    next: number,
  ): Promise<ViewReply | null> {
    const reply = await new Promise<ViewReply | null>((resolve) => {
      this.#sources.transport.request(
        RequestKind.askShard,
        holder,
        (writer) => {
          writer.byteString(shard)
          writer.varint(next)
          writeRequest(request, writer)
        },
        (body) => resolve(body === null ? null : readReply(body)),
      )
    })
    if (reply?.kind === 'failed') throw new Error(`another node could not answer: ${reply.message}`)
    return reply
  }

  #serve(body: ByteReader, respond: Respond): void {
    const shard = body.byteString()
    const next = body.varint()
    const request = readRequest(body)
    // Whoever asks has others to ask, or waits for its own.
    if (this.#sources.feeds.feedOf(shard)?.isCloseTo(next) !== true) {
      respond(null)
      return
    }
    this.#askHere(shard, request, next).then(
      (reply) => respond(reply === null ? null : (writer) => writeReply(reply, writer)),
      // What failed here would fail again, there and elsewhere; rows that are loaded anew are worth waiting for.
      (error: unknown) => {
        if (error instanceof StorageError && error.type === 'temporary') {
          respond(null)
          return
        }
        this.#sources.logger.error('rows could not be read for another node', { error })
        const message = error instanceof Error ? error.message : String(error)
        respond((writer) => writeReply({ kind: 'failed', message }, writer))
      },
    )
  }
}
