/**
 * Sends the records of moving slots to the target group, pipelining a few imports in order. If one is
 * rejected, it and the later ones are resent one at a time.
 */
import type { ByteString } from '../../../base/bytes.ts'
import type { Found, KeyRange, KeyValue } from '../../../base/machine.ts'
import type { FrozenState } from '../../../replica/state/frozen-state.ts'
import type { KvCommand } from '../../../state/keys/command.ts'
import type { Reply } from '../../../state/keys/reply.ts'
import { type ImportRecords, Refusal } from '../../../state/keys/slots/slot-command.ts'

/** These bound the memory that a move uses on the target. */
const IMPORTS_OPEN_MAX = 4
/** After a larger import, nothing more is read until the target has it. */
const PIPELINED_BYTES_MAX = 512 * 1024
const IMPORT_BYTES = 256 * 1024
const IMPORT_RECORDS_MAX = 512
const FIRST_PAGE_RECORDS = 32

/** Thrown when the current copy attempt (epoch) has ended, so the imported slots must be compared again. */
export class EpochOver extends Error {
  override readonly name = 'EpochOver'
}

/** Concurrent moves take turns to copy a page, so that only one of them holds a large record. */
export type InTurn = (copyPage: () => Promise<void>) => Promise<void>

type Bounds = ImportRecords['bounds']
type Open = { readonly command: ImportRecords; readonly reply: Promise<Reply> }

export class RecordSender {
  readonly #ask: (command: KvCommand, bytes: number) => Promise<Reply>
  readonly #inTurn: InTurn
  readonly #move: number
  readonly #epoch: number
  readonly #open: Open[] = []
  #sequence = 0
  #pageRecords = FIRST_PAGE_RECORDS

  constructor(
    ask: (command: KvCommand, bytes: number) => Promise<Reply>,
    inTurn: InTurn,
    move: number,
    epoch: number,
  ) {
    this.#inTurn = inTurn
    this.#ask = ask
    this.#move = move
    this.#epoch = epoch
  }

  /**
   * Sends all records in the ranges. The target deletes any others that it has there. Returns the unsent rest of the ranges if
   * `shouldStop` is true after a page.
   */
  async sendRanges(
    state: FrozenState,
    ranges: readonly KeyRange[],
    shouldStop: () => boolean,
  ): Promise<readonly KeyRange[]> {
    for (const [at, { from, to, limit }] of ranges.entries()) {
      let begin = from
      while (begin < to) {
        await this.#untilCapacity()
        await this.#inTurn(async () => {
          const page = await state.page({ from: begin, to, limit: this.#pageRecords, bytesMax: IMPORT_BYTES })
          const taken = this.#fitting(page.records)
          const isLast = page.isLast && taken.length === page.records.length
          const end = isLast ? to : `${taken.at(-1)?.key}\x00`
          await this.#send({ from: begin, to: end }, taken)
          begin = end
        })
        if (shouldStop()) return [{ from: begin, to, limit }, ...ranges.slice(at + 1)]
      }
    }
    return []
  }

  /** Sends the current records of `keys`. The target deletes those that no longer exist. */
  async sendKeys(state: FrozenState, keys: readonly ByteString[]): Promise<void> {
    for (let at = 0; at < keys.length;) {
      await this.#untilCapacity()
      const found = await state.values(keys.slice(at, at + this.#pageRecords), {
        firstReads: this.#pageRecords,
        bytesMax: IMPORT_BYTES,
      })
      const taken = this.#fitting(found)
      await this.#send(null, taken)
      at += taken.length
    }
  }

  /** Resolves when all sent records are durable on the target. */
  async settle(): Promise<void> {
    while (this.#open.length > 0) await this.#settleFirst()
  }

  /** Returns the records that fit in one import (at least one), and sizes the next page to match. */
  #fitting<Record extends Found | KeyValue>(records: readonly Record[]): readonly Record[] {
    let bytes = 0
    let count = 0
    for (const { key, value } of records) {
      if (count > 0 && bytes >= IMPORT_BYTES) break
      bytes += key.length + (value?.length ?? 0)
      count += 1
    }
    if (count > 0) {
      const fitting = Math.floor((IMPORT_BYTES * count) / Math.max(1, bytes))
      this.#pageRecords = Math.max(1, Math.min(fitting, 2 * this.#pageRecords, IMPORT_RECORDS_MAX))
    }
    return records.slice(0, count)
  }

  async #send(bounds: Bounds, records: readonly Found[]): Promise<void> {
    this.#sequence += 1
    const command: ImportRecords = {
      kind: 'importRecords',
      move: this.#move,
      epoch: this.#epoch,
      sequence: this.#sequence,
      bounds,
      records,
    }
    this.#open.push({ command, reply: this.#submit(command) })
    if (sizeOf(command) > PIPELINED_BYTES_MAX) await this.settle()
  }

  async #untilCapacity(): Promise<void> {
    while (this.#open.length >= IMPORTS_OPEN_MAX) await this.#settleFirst()
  }

  async #settleFirst(): Promise<void> {
    const first = this.#open[0] as Open
    if ((await first.reply) === 'ok') {
      this.#open.shift()
      return
    }
    const again = this.#open.splice(0)
    await Promise.allSettled(again.map(({ reply }) => reply))
    for (const { command } of again) {
      let reply = await this.#submit(command)
      while (reply === Refusal.again) reply = await this.#submit(command)
      if (reply !== 'ok') throw new EpochOver(`an import was refused: ${JSON.stringify(reply)}`)
    }
  }

  #submit(command: ImportRecords): Promise<Reply> {
    const reply = this.#ask(command, sizeOf(command))
    // Avoid an unhandled rejection. The error is thrown when the reply is awaited.
    reply.catch(() => undefined)
    return reply
  }
}

function sizeOf({ records }: ImportRecords): number {
  return records.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0) + 8, 0)
}
