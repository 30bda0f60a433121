/**
 * Applications draw numbered tickets from one counter row, with the same function as a procedure and as a transaction
 * (checkers/ticket-oracle.ts). It adds no job and writes no key, so only receipts deduplicate its frames. Whether it throws depends on
 * the counter, so a second execution of a call would often end differently from the first.
 */
import type { Database } from '../../src/api/api.ts'
import type { Transaction } from '../../src/api/transaction-types.ts'
import { sleep } from '../../src/env/clock.ts'
import { procedure } from '../../src/library/procedures/procedure.ts'
import { checkTickets, type Ticket, type TicketCall } from '../checkers/ticket-oracle.ts'
import { Application, type LibraryWorkload, type LibraryWorld } from './application.ts'
import { faultOf } from './sharded-tables.ts'

export const TICKETS_TAG = 'tickets'
const [COUNTER, ISSUED] = [`${TICKETS_TAG}_counter`, `${TICKETS_TAG}_issued`] as const
const TABLES = {
  [COUNTER]: { hashTag: TICKETS_TAG, schema: { next: 'integer' } },
  [ISSUED]: { hashTag: TICKETS_TAG, id: 'auto', schema: { call: 'integer', position: 'integer' } },
} as const
const APPLICATIONS = 3
/** Simultaneous calls of one application share a frame, and the frames of different applications form a chain of commands. */
const BURST = 6
const TRANSACTION_SHARE = 0.2
const PAUSE_MS_MAX = 150
const ROWS_MAX = 16_384
const RETRY_MS = 200
const DECLINED = 'declined'

/** The call throws after its writes if its position has the parity `declines`. */
type Request = { readonly call: number; readonly declines: number | null }

async function drawTicket(tx: Pick<Transaction, 'table'>, { call, declines }: Request): Promise<Ticket> {
  const position = (await tx.table(COUNTER).getOne({ id: 0 }))['next'] as number
  await tx.table(COUNTER).update([0], { next: position + 1 })
  const [id] = await tx.table(ISSUED).insert([{ call, position }])
  if (position % 2 === declines) throw Object.assign(new Error('the ticket is declined'), { code: DECLINED })
  return { id: id as number, call, position }
}

export const TICKET_PROCEDURES = {
  drawTicket: procedure({ tables: TABLES }, (tx, request: Request) =>
    drawTicket(tx as unknown as Transaction, request),
  ),
}

export class Tickets implements LibraryWorkload {
  readonly #applications: readonly Application[]
  readonly #hasOldRelease: boolean
  readonly #calls: TicketCall[] = []
  readonly #done: Promise<void>
  #started = 0
  #time = 0

  constructor(world: LibraryWorld) {
    world.onKey(`{${TICKETS_TAG}}`)
    this.#hasOldRelease = world.hasOldRelease === true
    this.#applications = Array.from(
      { length: APPLICATIONS },
      (_, at) => new Application(world, `tickets-${at}`),
    )
    this.#done = this.#run(this.#applications[0] as Application)
  }

  async verify(): Promise<number> {
    await this.#done
    const reader = this.#applications[0] as Application
    const db = await reader.db
    // The last ticket shows the counter. A healed cluster must issue it by a procedure, unless its version may be too low.
    for (let isProcedure = true; typeof (await this.#draw(db, isProcedure, null)) === 'string';) {
      isProcedure = !this.#hasOldRelease
      await sleep(reader.clock, RETRY_MS)
    }
    const stored = await reader.retry(() => db.tables.get(ISSUED, TABLES[ISSUED]).query({ limit: ROWS_MAX }))
    checkTickets(this.#calls, stored)
    await Promise.all(this.#applications.map((application) => application.close()))
    return stored.length
  }

  async #run(first: Application): Promise<void> {
    const { tables } = await first.db
    await first.retry(() => tables.create(ISSUED, TABLES[ISSUED]))
    const counter = await first.retry(() => tables.create(COUNTER, TABLES[COUNTER]))
    // A delayed attempt must not reset the counter.
    await first.retry(() => counter.insert([{ id: 0, next: 0 }], { onConflict: 'ignore' }))
    const call = async (): Promise<unknown> => {
      const { db, random, clock } = first.random.pick(this.#applications)
      if (random.chance(0.3)) await sleep(clock, random.next() * 20)
      return this.#draw(await db, !random.chance(TRANSACTION_SHARE), random.pick([null, null, null, 0, 1]))
    }
    await first.repeat(PAUSE_MS_MAX, () => Promise.all(Array.from({ length: BURST }, call)))
  }

  async #draw(db: Database, isProcedure: boolean, declines: number | null): Promise<TicketCall['outcome']> {
    const [request, startedAt] = [{ call: this.#started++, declines }, ++this.#time]
    const drawn = isProcedure
      ? (db.procedures.call('drawTicket', request) as Promise<Ticket>)
      : db.transaction((tx) => drawTicket(tx, request))
    const outcome = await drawn.catch((error: Error & { readonly code?: string }) =>
      error.code !== DECLINED && faultOf(error) === 'unknown' ? 'unknown' : 'refused',
    )
    this.#calls[request.call] = { startedAt, endedAt: ++this.#time, outcome }
    return outcome
  }
}
