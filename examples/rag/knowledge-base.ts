/**
 * The documents of all users, and the pipeline that makes them searchable.
 *
 * A document has a row, a row with its original text, and a row and a job for each chunk. One procedure writes all of them,
 * so a crash never leaves a document half replaced or without its jobs.
 */
import { randomUUID } from 'node:crypto'
import { type Database, increment, type Job, type Queue, type QueueWorker, type RowOf } from 'holdfast'
import { splitChunks } from './chunks.ts'
import { highlight, type Span } from './highlight.ts'
import type * as procedures from './procedures.ts'
import { countWords, type DOCUMENTS, EMBED_QUEUE, migrationsOf, type Tables, tablesOf } from './schema.ts'

export type Models = {
  readonly embed: (text: string) => Promise<Float32Array>
  /** How well the passage answers the question; higher is better. */
  readonly score: (question: string, passage: string) => Promise<number>
}

const CHUNKS_MAX = 10_000
const NAME_CHARS_MAX = 255
/** Scoring a passage is more accurate than comparing vectors, but too slow for more than a few. */
const CANDIDATES = 32
/** After a crash, another worker takes over a job within this time. */
const LEASE_MS = 10_000

export type Document = RowOf<typeof DOCUMENTS>
/** The final job of a document has no chunk. A job that was added before the tables were sharded has no owner. */
type Step = { readonly owner?: string; readonly document: string; readonly chunk?: string }
type Passage = {
  readonly name: string
  readonly text: string
  readonly spans: Span[]
  readonly score: number
}

/** An error whose message is meant for the user. */
export class InvalidInput extends Error {}

export class KnowledgeBase {
  readonly jobs: Queue<Step>
  readonly #db: Database<typeof procedures>
  readonly #documents: Tables['documents']
  readonly #chunks: Tables['chunks']
  readonly #models: Models

  static async create(db: Database, models: Models): Promise<KnowledgeBase> {
    await db.migrate(migrationsOf(db))
    return new KnowledgeBase(db, models)
  }

  constructor(db: Database, models: Models) {
    this.jobs = db.queues.get<Step>(EMBED_QUEUE)
    this.#db = db
    const { documents, chunks } = tablesOf(db)
    this.#documents = documents
    this.#chunks = chunks
    this.#models = models
  }

  /** Replaces the owner's document of this name, so an upload is safe to repeat. Resolves with the new document's ID. */
  async upload(owner: string, name: string, original: string): Promise<string> {
    if (name.length > NAME_CHARS_MAX) throw new InvalidInput('The file name is too long.')
    // Other writes wait while a procedure runs, so the text is split and counted before the call.
    const chunks = splitChunks(original)
    if (chunks.length === 0) throw new InvalidInput('The file has no text.')
    if (chunks.length > CHUNKS_MAX) throw new InvalidInput(`The file has more than ${CHUNKS_MAX} passages.`)
    const [id, words] = [randomUUID(), countWords(original)]
    const upload = { id, owner, name, words, original, chunks }
    await this.#db.procedures.call('replaceDocument', upload, { tenant: owner })
    return id
  }

  async delete(owner: string, name: string): Promise<void> {
    await this.#documents.deleteMany({ where: { owner, name } })
  }

  list(owner: string): Promise<Document[]> {
    return this.#documents.query({ where: { owner }, orderBy: { 'lower(name)': 'asc' } })
  }

  async original(owner: string, name: string): Promise<string | null> {
    const document = await this.#documents.getBy({ owner, name }, { with: { original: true } })
    return document?.original?.text ?? null
  }

  /** Finds candidates by meaning and by keyword, and returns those that answer the question best. */
  async search(owner: string, question: string, limit: number, signal?: AbortSignal): Promise<Passage[]> {
    const queries = [await this.#models.embed(question), question]
    const hits = await this.#chunks.hybridSearch(queries, {
      where: { owner },
      limit: CANDIDATES,
      fields: ['name', 'text'],
      signal,
    })
    const passages: Passage[] = []
    for (const { row } of hits)
      passages.push({
        name: row.name,
        text: row.text,
        spans: highlight(row.text, question),
        score: await this.#models.score(question, row.text),
      })
    return passages.sort((left, right) => right.score - left.score).slice(0, limit)
  }

  startWorker(): QueueWorker {
    return this.jobs.work((job) => this.#runStep(job), { leaseMs: LEASE_MS })
  }

  /**
   * The result and the completion of a job are one commit, so each job takes effect once, even if workers crash. If the
   * document has been replaced or deleted, its IDs match no row and the job changes nothing.
   */
  async #runStep(job: Job<Step>): Promise<void> {
    const { document: id, chunk } = job.data
    const owner = job.data.owner ?? (await this.#documents.query({ where: { id } }))[0]?.owner
    if (owner === undefined) return
    const document = { owner, id }
    const commit = this.#db.atomic()
    if (chunk === undefined) {
      const status = job.batch?.completed === job.batch?.total ? 'ready' : 'failed'
      commit.updateRows(this.#documents, [document], { status })
    } else {
      const [row] = await this.#chunks.get([{ owner, id: chunk }], { fields: ['text'] })
      if (row === undefined) return
      commit.updateRows(this.#chunks, [row], { vector: await this.#models.embed(row.text) })
      commit.updateRows(this.#documents, [document], { embedded: increment(1) })
    }
    await commit.complete(job).commit()
  }
}
