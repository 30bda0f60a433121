/** The signal of one request, which aborts if the client leaves, or after a timeout. */

/** The options of each call of a request. */
export type RequestOptions = { readonly signal?: AbortSignal }

/** No request of a benchmark should time out, even on a busy host. */
const TIMEOUT_MS = 120_000

export async function withRequestSignal(serve: (options: RequestOptions) => Promise<unknown>): Promise<void> {
  const [client, timeout] = [new AbortController(), new AbortController()]
  const timer = setTimeout(() => timeout.abort(), TIMEOUT_MS)
  try {
    await serve({ signal: AbortSignal.any([client.signal, timeout.signal]) })
  } finally {
    clearTimeout(timer)
  }
}
