/** Requests to `/data/api/`. A newer request aborts the one before it, so a slow reply never replaces a later one. */
import { useEffect, useState } from 'preact/hooks'
import type { DataReplies } from './data-types.ts'
import { toQuery } from './use-route.ts'

type Query = Readonly<Record<string, string | undefined>>
type PagedName = 'keys' | 'value' | 'rows'

export type Loaded<Reply> = {
  /** While a request is in progress or has failed, the last reply or the part that has arrived. */
  readonly reply: Reply | null
  readonly failure: string | null
  readonly isLoading: boolean
}

export type Paged<Reply> = Loaded<Reply> & {
  /** Starts at 1. */
  readonly page: number
  readonly previous: (() => void) | null
  readonly next: (() => void) | null
}

/** A new `version` repeats the request. */
export function useData<Name extends keyof DataReplies>(
  name: Name,
  query: Query,
  version = 0,
): Loaded<DataReplies[Name]> {
  const request = `${name}?${toQuery(query)}#${version}`
  type Settled = { request: string; reply: DataReplies[Name] | null; failure: string | null }
  const [settled, setSettled] = useState<Settled>({ request: '', reply: null, failure: null })
  // biome-ignore lint/correctness/useExhaustiveDependencies: `request` covers the name and the query.
  useEffect(() => {
    const controller = new AbortController()
    const { signal } = controller
    const showPart = (reply: unknown): void =>
      setSettled({ request: '', reply: reply as DataReplies[Name], failure: null })
    const reading = name === 'keys' ? fetchKeys(query, signal, showPart) : fetchReply(name, query, signal)
    reading.then(
      (reply) => signal.aborted || setSettled({ request, reply: reply as DataReplies[Name], failure: null }),
      ({ message }: Error) =>
        signal.aborted || setSettled(({ reply }) => ({ request, reply, failure: message })),
    )
    return () => controller.abort()
  }, [request])
  const isLoading = settled.request !== request
  return { reply: settled.reply, failure: isLoading ? null : settled.failure, isLoading }
}

/** Cursors only lead forward, so those of the earlier pages are kept. A new query starts at the first page. */
export function usePages<Name extends PagedName>(
  name: Name,
  query: Query,
  version: number,
): Paged<DataReplies[Name]> {
  const owner = toQuery(query)
  const [trail, setTrail] = useState({ owner, cursors: [] as readonly string[] })
  if (trail.owner !== owner) setTrail({ owner, cursors: [] })
  const cursors = trail.owner === owner ? trail.cursors : []
  const loaded = useData(name, { ...query, cursor: cursors.at(-1) }, version)
  const cursor = loaded.failure === null ? (loaded.reply?.cursor ?? null) : null
  const advance = (to: string): void => {
    if (!loaded.isLoading) setTrail({ owner, cursors: [...cursors, to] })
  }
  return {
    ...loaded,
    page: cursors.length + 1,
    previous: cursors.length === 0 ? null : () => setTrail({ owner, cursors: cursors.slice(0, -1) }),
    next: cursor === null ? null : () => advance(cursor),
  }
}

/**
 * Repeats the request until the page is full. The node limits the work per request, so a pattern with few matches needs
 * several.
 */
async function fetchKeys(
  query: Query,
  signal: AbortSignal,
  showPart: (page: DataReplies['keys']) => void,
): Promise<DataReplies['keys']> {
  let page = await fetchReply('keys', query, signal)
  while (page.missing > 0 && page.cursor !== null && !signal.aborted) {
    showPart(page)
    const more = await fetchReply(
      'keys',
      { ...query, cursor: page.cursor, limit: String(page.missing) },
      signal,
    )
    page = { ...more, keys: [...page.keys, ...more.keys] }
  }
  return page
}

async function fetchReply<Name extends keyof DataReplies>(
  name: Name,
  query: Query,
  signal: AbortSignal,
): Promise<DataReplies[Name]> {
  // `fetch` rejects a relative URL if the page's URL contains credentials.
  const url = new URL(`api/${name}?${toQuery(query)}`, location.origin + location.pathname)
  const response = await fetch(url, { signal }).catch((cause: unknown) => {
    throw new Error('The node does not respond.', { cause })
  })
  if (response.ok) return (await response.json()) as DataReplies[Name]
  if (response.status === 401)
    throw new Error('The node rejected the password. Reload the page to enter it again.')
  if (response.status === 431)
    throw new Error('The key or filter is too long for the browser. Use the holdfast command.')
  if (response.headers.get('content-type') !== 'application/problem+json')
    throw new Error(`The node returned HTTP ${response.status}.`)
  throw new Error(((await response.json()) as { readonly detail: string }).detail)
}
