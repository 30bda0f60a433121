/**
 * A searchable store of Markdown documents. The same code runs on an embedded database and on a cluster.
 *
 * A document has a metadata key, a row for each chunk, and a queued job for each new version. One atomic commit writes all
 * three, so a crash never leaves a document half replaced or without its job.
 */
import { createHash } from 'node:crypto'
import type { Database, Queue, QueueWorker, TypedCollection } from 'holdfast'

export type Models = {
  readonly embed: (text: string) => Promise<Float32Array>
  /** How well the passage answers the question; higher is better. */
  readonly score: (question: string, passage: string) => Promise<number>
}
export type Metadata = { readonly version: number; readonly digest: string; readonly chunks: number }
export type Job = { readonly document: string; readonly version: number }
/** What the worker derives from a version of a document. */
export type Links = { readonly version: number; readonly related: string[] }

/** The hash tag keeps the collection in one group with the keys `{rag}:…`, however the cluster grows. */
export const CHUNKS = {
  id: 'string',
  dimension: 384,
  analyzer: 'english',
  hashTag: 'rag',
  schema: { document: 'string', version: 'integer' },
  indexes: ['document'],
} as const
export const JOBS = '{rag}:link-jobs'
export const FINISHED_JOBS = '{rag}:finished-jobs'
export const metadataKey = (document: string): string => `{rag}:document:${document}`
export const linksKey = (document: string): string => `{rag}:links:${document}`

/** Embedding models are trained on short texts, so a long section is split between paragraphs. */
const CHUNK_CHARS = 1_000
/** Scoring a passage is more accurate than comparing vectors, but too slow for more than a few. */
const CANDIDATES = 32
const RELATED_MAX = 3

type Passage = { readonly document: string; readonly text: string; readonly score: number }

export class KnowledgeBase {
  readonly jobs: Queue<Job>
  readonly #db: Database
  readonly #chunks: TypedCollection<typeof CHUNKS>
  readonly #models: Models

  static async create(db: Database, models: Models): Promise<KnowledgeBase> {
    return new KnowledgeBase(db, await db.collections.create('chunks', CHUNKS), models)
  }

  constructor(db: Database, chunks: TypedCollection<typeof CHUNKS>, models: Models) {
    this.jobs = db.queues.get<Job>(JOBS)
    this.#db = db
    this.#chunks = chunks
    this.#models = models
  }

  /** Stores the text as the document's next version, and returns that version. Null if the text is unchanged. */
  async ingest(document: string, markdown: string): Promise<number | null> {
    const key = metadataKey(document)
    const digest = createHash('sha256').update(markdown).digest('hex')
    for (;;) {
      // The revision comes first: if the value changes between the two reads, the check fails.
      const revision = await this.#db.keys.revision(key)
      const stored = await this.#db.keys.getJson<Metadata>(key)
      if (stored?.digest === digest) return null
      const version = (stored?.version ?? 0) + 1
      const rows = []
      for (const [at, text] of splitChunks(markdown).entries())
        rows.push({ id: `${document}#${at}`, document, version, text, vector: await this.#models.embed(text) })
      const { ok } = await this.#db
        .atomic()
        .check(key, revision)
        .deleteRows(this.#chunks, { filter: 'document == {document}', values: { document } })
        .upsertRows(this.#chunks, rows)
        .setJson(key, { version, digest, chunks: rows.length } satisfies Metadata)
        .enqueue(this.jobs, { document, version }, { orderKey: document })
        .commit()
      if (ok) return version
    }
  }

  /**
   * Starts a worker that links each document to related ones. The `orderKey` keeps the versions of a document in order.
   *
   * The result and the completion of the job are one commit, so each job takes effect once, even if workers crash.
   */
  startWorker(onLinked: (job: Job) => void): QueueWorker {
    return this.jobs.work(async (job) => {
      const { document, version } = job.data
      const links: Links = { version, related: await this.#findRelated(document) }
      await this.#db.atomic().setJson(linksKey(document), links).command('INCR', FINISHED_JOBS).complete(job).commit()
      onLinked(job.data)
    })
  }

  async pendingJobs(): Promise<number> {
    const { waiting, delayed, active } = await this.jobs.stats()
    return waiting + delayed + active
  }

  /** Finds candidates by meaning and by keyword, and returns those that answer the question best. */
  async search(question: string, limit: number): Promise<Passage[]> {
    const queries = [await this.#models.embed(question), question]
    const hits = await this.#chunks.hybridSearch(queries, { limit: CANDIDATES, fields: ['document', 'text'] })
    const passages: Passage[] = []
    for (const { row } of hits) passages.push({ ...row, score: await this.#models.score(question, row.text) })
    return passages.sort((left, right) => right.score - left.score).slice(0, limit)
  }

  async relatedTo(document: string): Promise<string[]> {
    return (await this.#db.keys.getJson<Links>(linksKey(document)))?.related ?? []
  }

  async #findRelated(document: string): Promise<string[]> {
    const [first] = await this.#chunks.get([`${document}#0`], { fields: ['vector'] })
    if (first === undefined) return []
    const others = { filter: 'document != {document}', values: { document } }
    const hits = await this.#chunks.search(first.vector, { ...others, fields: ['document'] })
    return [...new Set(hits.map(({ row }) => row.document))].slice(0, RELATED_MAX)
  }
}

/** Each chunk starts with the heading of its section. Link targets would only add noise. */
export function splitChunks(markdown: string): string[] {
  const text = markdown.replace(/\[([^\]]*)\]\([^)]*\)/g, '$1')
  return text.split(/\n(?=##+ )/).flatMap((section) => {
    const [heading, ...paragraphs] = section.trim().split('\n\n')
    const bodies: string[] = []
    for (const paragraph of paragraphs) {
      const fits = bodies.length > 0 && `${bodies.at(-1)}${paragraph}`.length <= CHUNK_CHARS
      bodies.push(fits ? `${bodies.pop()}\n\n${paragraph}` : paragraph)
    }
    return bodies.map((body) => `${heading}\n\n${body}`)
  })
}
