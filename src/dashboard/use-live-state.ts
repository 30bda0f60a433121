/** Polls the node once a second. After a failure it keeps the last state, records a gap and goes on polling. */
import { useEffect, useState } from 'preact/hooks'
import { appendPoint, gapAt, type Point, pointBetween } from './chart-points.ts'
import type { DashboardState } from './state.ts'

const POLL_MS = 1_000
const TIMEOUT_MS = 5_000

export type LiveState = {
  readonly state: DashboardState | null
  readonly history: readonly Point[]
  /** Why the last poll failed; null if it succeeded. */
  readonly failure: string | null
  /** No poll has ended since the page was paused, so the state is old even if the user has resumed. */
  readonly isFromBeforePause: boolean
}

export function useLiveState(isPaused: boolean): LiveState {
  const [live, setLive] = useState<LiveState>({
    state: null,
    history: [],
    failure: null,
    isFromBeforePause: false,
  })
  useEffect(() => {
    if (isPaused) return setLive((previous) => ({ ...previous, isFromBeforePause: true }))
    let isStopped = false
    let timer: number | undefined
    const poll = async (): Promise<void> => {
      const result = await fetchState()
      if (isStopped) return
      setLive((previous) => ({ ...advance(previous, result), isFromBeforePause: false }))
      timer = setTimeout(() => void poll(), POLL_MS)
    }
    void poll()
    return () => {
      isStopped = true
      clearTimeout(timer)
    }
  }, [isPaused])
  return live
}

function advance(previous: LiveState, result: DashboardState | string): Omit<LiveState, 'isFromBeforePause'> {
  const { state, history, isFromBeforePause } = previous
  if (typeof result === 'string')
    return { state, history: appendPoint(history, gapAt(Date.now())), failure: result }
  if (state?.timeMs === result.timeMs) return { ...previous, failure: null }
  const point =
    state === null || isFromBeforePause ? gapAt(Date.now()) : pointBetween(state, result, Date.now())
  return { state: result, history: appendPoint(history, point), failure: null }
}

/** Returns the reason if it fails. */
async function fetchState(): Promise<DashboardState | string> {
  // `fetch` rejects a relative URL if the page's URL contains credentials.
  const url = new URL('state', location.origin + location.pathname)
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) })
    if (response.ok) return (await response.json()) as DashboardState
    if (response.status === 401) return 'The node rejected the password. Reload the page to enter it again.'
    if (response.status === 403) return 'The node refuses access. Reload the page to see why.'
    if (response.status === 503) return 'The node is starting or waiting for a quorum.'
    return `The node returned HTTP ${response.status}.`
  } catch {
    return 'The node does not respond.'
  }
}
