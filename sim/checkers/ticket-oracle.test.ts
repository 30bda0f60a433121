import assert from 'node:assert/strict'
import { test } from 'node:test'
import { checkTickets, type Ticket, type TicketCall } from './ticket-oracle.ts'

const ticket = (call: number, position: number): Ticket => ({ id: 10 * call + position, call, position })
/** Each call ends before the next one starts. */
const inTurn = (...outcomes: TicketCall['outcome'][]): TicketCall[] =>
  outcomes.map((outcome, at) => ({ startedAt: 2 * at + 1, endedAt: 2 * at + 2, outcome }))

test('a call with an unknown outcome may apply late, or never', () => {
  checkTickets(inTurn('unknown', 'unknown', 'refused', ticket(3, 0)), [ticket(0, 1), ticket(3, 0)])
})

test('each anomaly is reported', () => {
  const cases: readonly (readonly [RegExp, TicketCall[], Ticket[]])[] = [
    [/applied twice/, inTurn(ticket(0, 1)), [ticket(0, 0), ticket(0, 1)]],
    [/it was refused/, inTurn('refused'), [ticket(0, 0)]],
    [/lost update/, inTurn(ticket(0, 0), ticket(1, 0)), [ticket(0, 0), ticket(1, 0)]],
    [/without a ticket/, inTurn('refused', ticket(1, 1)), [ticket(1, 1)]],
    [/started later/, inTurn(ticket(0, 1), ticket(1, 0)), [ticket(0, 1), ticket(1, 0)]],
    [/was lost/, inTurn(ticket(0, 0)), []],
    [/not applied/, inTurn(ticket(0, 1)), [ticket(0, 0)]],
  ]
  for (const [message, calls, stored] of cases) assert.throws(() => checkTickets(calls, stored), message)
})
