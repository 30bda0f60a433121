/**
 * Serves the frozen states of local groups to another node that runs a backup (state-codec.ts). An idle state is closed
 * after a timeout, on the assumption that its reader is gone.
 */

import type { ByteReader } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import { storageError, toStorageError } from '../../base/errors/errors.ts'
import type { GroupId } from '../../base/ids.ts'
import type { KeyValue } from '../../base/machine.ts'
import type { Clock, Timer } from '../../env/clock.ts'
import { startPeriodicTask } from '../../env/periodic-task.ts'
import type { Random } from '../../env/random.ts'
import type { AnyGroup } from '../../replica/group-factory.ts'
import type { Respond } from '../../replica/transport/transport.ts'
import { freezeLocal } from './frozen-local.ts'
import type { FrozenState } from './frozen-state.ts'
import { Step, writeDone, writeError, writePage } from './state-codec.ts'

/** The idle timeout. A reader sends a keepalive every 30 seconds. */
const IDLE_MS_MAX = 300_000
const POLL_MS = 30_000
const HANDLES_MAX = 256

type StateHandle = {
  readonly state: FrozenState
  usedMs: number
  pass: number
  /** The number and the contents of the last page read. */
  page: number
  reading: Promise<readonly KeyValue[]>
  pages: AsyncIterator<readonly KeyValue[]> | null
}

export class StateServer {
  readonly #clock: Clock
  readonly #groupHere: (group: GroupId) => AnyGroup | null
  readonly #handles = new Map<number, StateHandle>()
  /** The last handle issued. It starts at random, because readers may still use the handles of an earlier process. */
  #last: number
  #timer: Timer | null = null
  #isStopped = false

  constructor(clock: Clock, random: Random, groupHere: (group: GroupId) => AnyGroup | null) {
    this.#clock = clock
    this.#last = random.u32()
    this.#groupHere = groupHere
  }

  serve(body: ByteReader, respond: Respond): void {
    this.#answer(body).then(
      (write) =>
        respond((writer) => {
          writeDone(writer)
          write(writer)
        }),
      (error: unknown) => respond((writer) => writeError(writer, toStorageError(error))),
    )
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    this.#timer?.cancel()
    await Promise.all([...this.#handles.keys()].map((id) => this.#close(id)))
  }

  async #answer(body: ByteReader): Promise<(writer: ByteWriter) => void> {
    const step = body.u8()
    const number = body.varint()
    if (step === Step.freeze) return this.#freeze(number as GroupId)
    if (step === Step.close) {
      await this.#close(number)
      return () => {}
    }
    const handles = this.#handles.get(number)
    if (handles === undefined) throw unknownState(number)
    handles.usedMs = this.#clock.monotonicMs()
    if (step === Step.check) {
      await handles.state.assertSound()
      return () => {}
    }
    const records = await nextPage(handles, body.varint(), body.varint())
    return (writer) => writePage(writer, records)
  }

  async #freeze(id: GroupId): Promise<(writer: ByteWriter) => void> {
    const group = this.#groupHere(id)
    if (group === null || this.#isStopped || this.#handles.size >= HANDLES_MAX)
      throw storageError('groupUnavailable', { message: `this node cannot serve a snapshot of group ${id}` })
    const state = await freezeLocal(group, this.#clock)
    this.#last += 1
    const number = this.#last
    const usedMs = this.#clock.monotonicMs()
    this.#handles.set(number, { state, usedMs, pass: 0, page: -1, reading: Promise.resolve([]), pages: null })
    // The node may have stopped while the state was being frozen.
    if (this.#isStopped) await this.#close(number)
    else this.#timer ??= this.#watch()
    return (writer) => {
      writer.varint(number)
      writer.byteString(state.encoded)
      writer.byteString(state.digest)
    }
  }

  async #close(number: number): Promise<void> {
    const handles = this.#handles.get(number)
    if (handles === undefined) return
    this.#handles.delete(number)
    await handles.reading.catch(() => undefined)
    await handles.pages?.return?.()
    await handles.state.close()
  }

  #watch(): Timer {
    return startPeriodicTask(this.#clock, POLL_MS, () => {
      const sinceMs = this.#clock.monotonicMs() - IDLE_MS_MAX
      for (const [number, { usedMs }] of this.#handles) if (usedMs < sinceMs) void this.#close(number)
      if (this.#handles.size > 0) return
      this.#timer?.cancel()
      this.#timer = null
    })
  }
}

/** Returns the last page again if it is requested twice, because its response may have been lost. */
function nextPage(handles: StateHandle, pass: number, page: number): Promise<readonly KeyValue[]> {
  if (pass === handles.pass && page === handles.page) return handles.reading
  const isNewPass = pass > handles.pass && page === 0
  if (!isNewPass && (pass !== handles.pass || page !== handles.page + 1))
    throw storageError('peerProtocol', {
      message: `page ${page} of a frozen state was requested out of order`,
    })
  const before = handles.reading
  const left = isNewPass ? handles.pages : null
  if (isNewPass) handles.pages = handles.state.pages()[Symbol.asyncIterator]()
  const pages = handles.pages as AsyncIterator<readonly KeyValue[]>
  handles.pass = pass
  handles.page = page
  handles.reading = (async () => {
    await before.catch(() => undefined)
    await left?.return?.()
    const next = await pages.next()
    return next.done === true ? [] : next.value
  })()
  return handles.reading
}

function unknownState(number: number): Error {
  return storageError('groupUnavailable', {
    message: `the frozen state ${number} has expired or the node has restarted`,
  })
}
