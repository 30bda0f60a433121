/** The rows and calls of a multi-tenant application. A tenant and a document have the same size in every data set. */
import { createSimRandom } from '../../sim/world/random.ts'

export const DIMENSION = 64
export const TENANT_ROWS = 200
export const DOCUMENT_ROWS = 10
export const PAGE_ROWS = 20
export const HITS = 10
const BATCH_ROWS = 2_000
const TEXT_WORDS = 10
const VOCABULARY = 20_000
const LATENT_DIMENSION = 8

/** The number of rows or keys that each call must return or write. */
export const ROW_CALLS = {
  byId: { title: 'Row by id', results: 1 },
  byDocument: { title: '`doc == {d}`', results: DOCUMENT_ROWS },
  bySource: { title: '`meta["source"] == {s}`', results: DOCUMENT_ROWS },
  newest: { title: 'Newest 20', results: PAGE_ROWS },
  nextPage: { title: '`id > {k}`, limit 20', results: PAGE_ROWS },
  vectorSearch: { title: 'Vector search in a tenant', results: HITS },
  textSearch: { title: 'Text search in a tenant', results: HITS },
  listKeys: { title: "List a tenant's 200 keys", results: TENANT_ROWS },
  update: { title: 'Update one row by id', results: 1 },
  replace: { title: 'Replace a document', results: DOCUMENT_ROWS },
} as const
export type RowCall = keyof typeof ROW_CALLS

/** The loads on a collection or table per tenant. */
export const TENANT_LOADS = {
  create: 'Create and insert ten rows',
  search: 'Vector search',
  idle: 'An idle second',
} as const

/** `number` selects a row or a collection, and `caller` a connection. Resolves with the number of results. */
export type Call = (number: number, caller: number) => Promise<number>

export type StoreClient = AsyncDisposable & {
  /** Loads and indexes one table of `data`, and as many keys. */
  loadRows(data: Rows): Promise<Readonly<Record<RowCall, Call>>>
  /** Creates a tenant's own collection or table, and inserts one document. */
  readonly createTenant: Call
  readonly searchTenant: Call
}

export type Row = {
  readonly id: string
  readonly tenant: string
  readonly doc: number
  readonly created: number
  readonly views: number
  readonly meta: { readonly source: string }
  readonly text: string
  readonly vector: Float32Array
}

const random = createSimRandom('application')
const projection = Float32Array.from({ length: DIMENSION * LATENT_DIMENSION }, () => random.next() - 0.5)

/** Like an embedding, the vector lies in a subspace of fewer dimensions. */
export function randomVector(): Float32Array {
  const vector = new Float32Array(DIMENSION)
  for (let axis = 0; axis < LATENT_DIMENSION; axis++) {
    const weight = random.next() - 0.5
    for (let at = 0; at < DIMENSION; at++)
      vector[at] = (vector[at] as number) + weight * (projection[axis * DIMENSION + at] as number)
  }
  return vector
}

/** Words follow Zipf's law. */
const randomWord = (): string => `word${Math.floor(VOCABULARY ** random.next())}`
const topicOf = (number: number): string => `topic${number % DOCUMENT_ROWS}`
const hex = (value: number): string => value.toString(16).padStart(8, '0')

/** Keys are unrelated to the order of insertion. */
export const idOf = (number: number): string => hex(Math.imul(number, 0x9e3779b1) >>> 0)
/** A key in the lower half, so that a full page follows it. */
export const cursorOf = (number: number): string => hex(Math.imul(number, 0x9e3779b1) >>> 1)
export const documentOf = (number: number): number => Math.floor(number / DOCUMENT_ROWS)
export const sourceOf = (number: number): string => `files/${documentOf(number)}.md`
/** The topic matches a tenth of all rows. */
export const queryWordsOf = (number: number): string[] => [topicOf(number), randomWord()]
export const keyOf = ({ tenant, id }: Row): string => `{${tenant}}:${id}`

export class Rows {
  readonly #count: number

  constructor(count: number) {
    this.#count = count
  }

  /** Tenants take turns in adding documents, so a tenant's rows are spread over the table. */
  tenantOf(number: number): string {
    return `tenant${documentOf(number) % Math.ceil(this.#count / TENANT_ROWS)}`
  }

  /** New contents for the document that has row `number`. */
  document(number: number): Row[] {
    return this.#rows(documentOf(number) * DOCUMENT_ROWS, DOCUMENT_ROWS)
  }

  *batches(): Generator<Row[]> {
    for (let first = 0; first < this.#count; first += BATCH_ROWS)
      yield this.#rows(first, Math.min(BATCH_ROWS, this.#count - first))
  }

  #rows(first: number, length: number): Row[] {
    return Array.from({ length }, (_, at) => first + at).map((number) => ({
      id: idOf(number),
      tenant: this.tenantOf(number),
      doc: documentOf(number),
      created: number,
      views: 0,
      meta: { source: sourceOf(number) },
      text: [topicOf(number), ...Array.from({ length: TEXT_WORDS }, randomWord)].join(' '),
      vector: randomVector(),
    }))
  }
}
