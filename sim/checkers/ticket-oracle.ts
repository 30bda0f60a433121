/**
 * Checks a history in which each call reads a counter, increments it, and stores a ticket with the position that it has read. The
 * positions are the serial order of the calls, so the stored tickets reveal a lost update, a repeated call and an incomplete rollback.
 */
import assert from 'node:assert/strict'

export type Ticket = { readonly id: number; readonly call: number; readonly position: number }

export type TicketCall = {
  readonly startedAt: number
  readonly endedAt: number
  /** The ticket that the call has returned. `refused`: it has thrown, or failed without an effect. */
  readonly outcome: Ticket | 'refused' | 'unknown'
}

/** The field `call` of a ticket is a position in `calls`. */
export function checkTickets(calls: readonly TicketCall[], stored: readonly Ticket[]): void {
  const byCall = new Map(stored.map((ticket) => [ticket.call, ticket]))
  assert.equal(byCall.size, stored.length, 'a call was applied twice')
  let latestStart = 0
  for (const [at, ticket] of stored.toSorted((left, right) => left.position - right.position).entries()) {
    const { startedAt, endedAt, outcome } = calls[ticket.call] as TicketCall
    const details = JSON.stringify(ticket)
    assert(outcome !== 'refused', `a call was applied although it was refused: ${details}`)
    assert(ticket.position >= at, `lost update: two calls read the same position: ${details}`)
    assert(ticket.position === at, `the counter was incremented without a ticket: ${details}`)
    assert(
      outcome === 'unknown' || endedAt > latestStart,
      `a call was applied after one that started later than it ended: ${details}`,
    )
    latestStart = Math.max(latestStart, startedAt)
  }
  for (const [number, { outcome }] of calls.entries()) {
    if (typeof outcome === 'string') continue
    assert(byCall.has(number), `an acknowledged call was lost: ${JSON.stringify(outcome)}`)
    assert.deepEqual(
      outcome,
      byCall.get(number),
      'a call returned the result of an attempt that was not applied',
    )
  }
}
