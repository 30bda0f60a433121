/**
 * Detects, from the node's thread, a procedure that occupies the views' thread or fills its memory. It samples the marker
 * (code-marker.ts), so a call that behaves costs no timer and no message.
 *
 * It counts its own checks instead of reading a clock. A pause of the whole process then does not count against a procedure.
 */

import type { Worker } from 'node:worker_threads'
import { showSize } from '../../base/display/show-quantity.ts'
import type { CodeMarker, CodeOwner } from './code-marker.ts'

const CHECK_MS = 25
/** The longest time that the code of a procedure may run between two calls on `tx`. */
const STRETCH_MS_MAX = 2_000
/** The memory that one call may take, and its limit as a share of the node's memory. */
const CALL_BYTES_MAX = 256 * 1024 * 1024
const CALL_SHARE_MAX = 1 / 4
/** The memory of a call is measured afresh once this many checks have not seen it, because other work has run meanwhile. */
const UNSEEN_CHECKS_MAX = 8

type WatchdogSources = {
  readonly worker: Pick<Worker, 'getHeapStatistics'>
  readonly marker: CodeMarker
  readonly memoryLimitBytes: number
  /** Whether anything waits for the thread. The checks stop while nothing does, so that an idle node does not wake up. */
  readonly isAwaited: () => boolean
  /** Called at most once. `problem` continues a sentence that starts with the procedure's name. */
  readonly onFault: (code: CodeOwner, problem: string) => void
}

type SeenCall = { readonly call: number; unseenChecks: number; firstBytes: number | null }

export class ProcedureWatchdog {
  readonly #sources: WatchdogSources
  #timer: NodeJS.Timeout | null = null
  #stretch: number | null = null
  #stretchMs = 0
  #seen: SeenCall | null = null
  #isStopped = false

  constructor(sources: WatchdogSources) {
    this.#sources = sources
  }

  /** Call after sending a request to the thread. */
  watch(): void {
    if (!this.#isStopped) this.#timer ??= setTimeout(this.#check, CHECK_MS).unref()
  }

  stop(): void {
    this.#isStopped = true
    clearTimeout(this.#timer ?? undefined)
  }

  readonly #check = (): void => {
    const code = this.#sources.marker.read()
    this.#stretchMs = code?.stretch === this.#stretch ? this.#stretchMs + CHECK_MS : 0
    this.#stretch = code?.stretch ?? null
    if (code !== null && this.#stretchMs >= STRETCH_MS_MAX)
      return this.#fail(code, `ran for ${STRETCH_MS_MAX / 1_000} s without a call on tx`)
    if (code !== null && code.call === this.#seen?.call) void this.#measure(code, this.#seen)
    else if (code !== null) this.#seen = { call: code.call, unseenChecks: 0, firstBytes: null }
    else if (this.#seen !== null && ++this.#seen.unseenChecks > UNSEEN_CHECKS_MAX) this.#seen = null
    this.#timer = null
    if (code !== null || this.#sources.isAwaited()) this.watch()
    else this.#seen = null
  }

  /** V8 interrupts running code to answer. */
  async #measure(code: CodeOwner, seen: SeenCall): Promise<void> {
    const { worker, memoryLimitBytes } = this.#sources
    seen.unseenChecks = 0
    const [heap] = await Promise.allSettled([worker.getHeapStatistics()])
    // The request fails only if the thread has ended.
    if (heap.status === 'rejected') return
    const bytes = heap.value.used_heap_size + heap.value.external_memory
    const bytesMax = Math.min(CALL_BYTES_MAX, CALL_SHARE_MAX * memoryLimitBytes)
    seen.firstBytes ??= bytes
    if (bytes - seen.firstBytes > bytesMax) this.#fail(code, `took more than ${showSize(bytesMax)} of memory`)
  }

  #fail(code: CodeOwner, problem: string): void {
    if (this.#isStopped) return
    this.stop()
    this.#sources.onFault(code, problem)
  }
}
