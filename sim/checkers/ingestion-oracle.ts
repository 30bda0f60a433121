/**
 * Checks an ingestion pipeline (library/ingestion.ts): its limits, the turns of two tenants, and its final jobs. Every check uses
 * log order or logical time, so neither slow nor killed workers can cause a false report.
 */
import assert from 'node:assert/strict'
import type { BatchProgress, QueueSettings } from '../../src/api/queue-types.ts'

export const CHUNKS = { large: 12, small: 4 } as const
export type Tenant = keyof typeof CHUNKS
/** `chunk` is null in a final job. */
export type Task = { readonly round: number; readonly tenant: Tenant; readonly chunk: number | null }

/** What the handlers commit to a list. */
export type LogEvent = Task & {
  readonly kind: 'added' | 'start' | 'end'
  readonly token?: number
  readonly batch?: BatchProgress | undefined
}

/** What the handlers report directly. `claimed` counts the jobs that are active or finished. */
export type Observation =
  | (Task & { readonly kind: 'firstClaim'; readonly token: number })
  | { readonly kind: 'stats'; readonly timeMs: number; readonly active: number; readonly claimed: number }

/** This chunk of each document fails. */
export const BAD_CHUNK = 2

/** Call when the queue is empty. Returns the number of final jobs. */
export function checkIngestion(
  limits: QueueSettings,
  log: readonly LogEvent[],
  seen: readonly Observation[],
): number {
  checkRate(limits, seen)
  checkOverlap(limits, log)
  // A group at its limit rightly misses turns.
  if (limits.groupConcurrency === null) checkTurns(seen)
  const documents = Map.groupBy(log, groupOf)
  for (const [name, events] of documents) {
    const total = CHUNKS[(events[0] as LogEvent).tenant]
    const ends = events.filter(({ kind }) => kind === 'end')
    const final = ends.pop()
    assert.deepEqual(
      final?.batch,
      { total, completed: total - 1, failed: 1, removed: 0 },
      `the last commit of ${name} is not its final job with the right counts`,
    )
    const chunks = [...Array(total).keys()].filter((chunk) => chunk !== BAD_CHUNK)
    assert.deepEqual(
      ends.map(({ chunk }) => chunk ?? -1).sort((left, right) => left - right),
      chunks,
      `a job of ${name} did not commit once`,
    )
  }
  return documents.size
}

export function groupOf({ tenant, round }: Task): string {
  return `${tenant} ${round}`
}

function checkRate({ rate, concurrency }: QueueSettings, seen: readonly Observation[]): void {
  assert(rate !== null && concurrency !== null)
  const samples = seen.filter((each) => each.kind === 'stats')
  for (const from of samples) {
    assert(from.active <= concurrency, `${from.active} jobs were active`)
    // Samples of the same millisecond have no known order.
    for (const to of samples.filter(({ timeMs }) => timeMs > from.timeMs)) {
      const [claims, ms] = [to.claimed - from.claimed, to.timeMs - from.timeMs]
      if (claims > rate.max * (Math.floor(ms / rate.perMs) + 1))
        assert.fail(`${claims} jobs were claimed in ${ms} ms`)
    }
  }
}

/** An attempt that has committed its end held its lease since its start. */
function checkOverlap({ concurrency, groupConcurrency }: QueueSettings, log: readonly LogEvent[]): void {
  const attemptOf = (event: LogEvent): string => `${groupOf(event)} ${event.chunk} ${event.token}`
  const ended = new Set(log.filter(({ kind }) => kind === 'end').map(attemptOf))
  const running = new Map<string, string>()
  for (const event of log.filter((each) => ended.has(attemptOf(each)))) {
    if (event.kind === 'end') running.delete(attemptOf(event))
    else running.set(attemptOf(event), groupOf(event))
    const inGroup = [...running.values()].filter((group) => group === groupOf(event)).length
    assert(running.size <= (concurrency ?? Infinity), `${running.size} handlers ran at once`)
    assert(inGroup <= (groupConcurrency ?? Infinity), `${inGroup} handlers of ${groupOf(event)} ran at once`)
  }
}

/** Both documents of a round are added in one commit, and retries go behind them, so first claims strictly alternate. */
function checkTurns(seen: readonly Observation[]): void {
  const claims = seen.filter((each) => each.kind === 'firstClaim').filter(({ chunk }) => chunk !== null)
  for (const [round, ofRound] of Map.groupBy(claims, (claim) => claim.round)) {
    const byTurn = Map.groupBy(ofRound, ({ chunk, tenant }) => 2 * Number(chunk) + Number(tenant === 'small'))
    let lastToken = 0
    for (const [turn, repeats] of [...byTurn].sort(([left], [right]) => left - right)) {
      // A shortage repeats the first attempt.
      const token = Math.min(...repeats.map((claim) => claim.token))
      assert(token >= lastToken, `the tenants of round ${round} do not alternate at turn ${turn}`)
      lastToken = token
    }
  }
}
