/** Requests to `/data/api/`. A newer request aborts the one before it, so a slow reply never replaces a later one. */
import { createContext } from 'preact'
import { useContext, useEffect, useRef, useState } from 'preact/hooks'
import type { DataReplies, KeySummary } from './data-types.ts'
import { linkTo, navigate, type Route, type Trail, toQuery } from './use-route.ts'

/** After this time without a reply, the page says that its data is old. It keeps waiting, because a large query can take longer. */
const LATE_MS = 5_000

type Query = Readonly<Record<string, string | undefined>>
type PagedName = 'keys' | 'value' | 'rows'

export type Loaded<Reply> = {
  /** While a request is in progress or has failed, the last reply or the part that has arrived. */
  readonly reply: Reply | null
  /** When `reply` arrived, by the browser's clock. */
  readonly readMs: number
  readonly failure: string | null
  readonly isLoading: boolean
  /** The node has sent nothing for `LATE_MS`. */
  readonly isLate: boolean
}

export type Paged<Reply> = Loaded<Reply> & {
  /** Starts at 1. */
  readonly page: number
  readonly hasPages: boolean
  readonly previous: (() => void) | null
  readonly next: (() => void) | null
}

/** A new `version` repeats every request of the page, so that all its parts show the same state. */
export const Refresh = createContext({ version: 0, refresh: (): void => {} })

/**
 * Returns the action of a form, which opens a query and reads all data again. If that query equals `current`, the action
 * keeps `route`, with its page and its open panel.
 */
export function useApply(current: Route, route: Route): (query: Route) => void {
  const { refresh } = useContext(Refresh)
  return (query) => {
    navigate(linkTo(query) === linkTo(current) ? route : query)
    refresh()
  }
}

export function useData<Name extends keyof DataReplies>(name: Name, query: Query): Loaded<DataReplies[Name]> {
  const request = `${name}?${toQuery(query)}#${useContext(Refresh).version}`
  type Settled = { request: string; reply: DataReplies[Name] | null; readMs: number; failure: string | null }
  const [settled, setSettled] = useState<Settled>({ request: '', reply: null, readMs: 0, failure: null })
  const [isLate, setLate] = useState(false)
  // biome-ignore lint/correctness/useExhaustiveDependencies: `request` covers the name and the query.
  useEffect(() => {
    const controller = new AbortController()
    const { signal } = controller
    const show = (answered: string, reply: unknown): void => {
      if (!signal.aborted)
        setSettled({
          request: answered,
          reply: reply as DataReplies[Name],
          readMs: Date.now(),
          failure: null,
        })
    }
    const reading =
      name === 'keys' ? fetchKeys(query, signal, (part) => show('', part)) : fetchReply(name, query, signal)
    reading.then(
      (reply) => show(request, reply),
      ({ message }: Error) =>
        signal.aborted || setSettled((last) => ({ ...last, request, failure: message })),
    )
    return () => controller.abort()
  }, [request])
  const isLoading = settled.request !== request
  // biome-ignore lint/correctness/useExhaustiveDependencies: each part of a reply restarts the timer.
  useEffect(() => {
    setLate(false)
    const timer = isLoading ? setTimeout(() => setLate(true), LATE_MS) : undefined
    return () => clearTimeout(timer)
  }, [isLoading, settled])
  const { reply, readMs, failure } = settled
  return { reply, readMs, failure: isLoading ? null : failure, isLoading, isLate: isLate && isLoading }
}

/** Reads the page that `route[trail]` leads to. A link that changes the query must omit the trail. */
export function usePages<Name extends PagedName>(
  name: Name,
  query: Query,
  route: Route,
  trail: Trail,
): Paged<DataReplies[Name]> {
  const cursors = route[trail] ?? []
  const loaded = useData(name, { ...query, cursor: cursors.at(-1) })
  const cursor = loaded.failure === null ? (loaded.reply?.cursor ?? null) : null
  // Keep the buttons while the first page loads again, because one of them has the focus.
  const hasPages = useRef(false)
  hasPages.current = cursors.length > 0 || cursor !== null || (loaded.isLoading && hasPages.current)
  const advance = (to: string): void => {
    if (!loaded.isLoading) navigate({ ...route, [trail]: [...cursors, to] })
  }
  return {
    ...loaded,
    page: cursors.length + 1,
    hasPages: hasPages.current,
    previous: cursors.length === 0 ? null : () => navigate({ ...route, [trail]: cursors.slice(0, -1) }),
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
    const startMs = Date.now()
    const more = await fetchReply(
      'keys',
      { ...query, cursor: page.cursor, limit: String(page.missing) },
      signal,
    )
    page = { ...more, keys: [...page.keys.map((key) => aged(key, Date.now() - startMs)), ...more.keys] }
  }
  return page
}

/** All TTLs of a page count from the arrival of its last part. */
function aged(key: KeySummary, elapsedMs: number): KeySummary {
  return key.ttlMs === null ? key : { ...key, ttlMs: key.ttlMs - elapsedMs }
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
