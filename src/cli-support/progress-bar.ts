/** Progress on standard error: a bar that is redrawn on a terminal, and an occasional line anywhere else. */
import type { CommandContext } from './command-context.ts'

const WIDTH = 30
const LINE_MS = 5_000
const CLEAR_LINE = '\r\x1b[K'

export type ProgressBar = { update(label: string, percent: number): void; clear(): void }

export function createProgressBar(context: Pick<CommandContext, 'writeError' | 'isTerminal'>): ProgressBar {
  let printedMs = performance.now()
  return {
    update(label, percent) {
      const bar = `${label} [${'#'.repeat(Math.floor((WIDTH * percent) / 100)).padEnd(WIDTH, '-')}] ${percent}%`
      if (context.isTerminal === true) context.writeError(CLEAR_LINE + bar)
      else if (performance.now() - printedMs >= LINE_MS) {
        printedMs = performance.now()
        context.writeError(`${bar}\n`)
      }
    },
    clear() {
      if (context.isTerminal === true) context.writeError(CLEAR_LINE)
    },
  }
}

export type Reporter = {
  readonly warn: (message: string) => void
  /** `progress` is from 0 to 1. */
  readonly progress: (label: string, progress: number) => void
}

/** Prints messages between the updates of a progress bar. */
export function createReporter(context: CommandContext): Reporter & Pick<ProgressBar, 'clear'> {
  const bar = createProgressBar(context)
  return {
    clear: () => bar.clear(),
    progress: (label, progress) => bar.update(label, Math.min(100, Math.floor(100 * progress))),
    warn(message) {
      bar.clear()
      context.writeError(`${message}\n`)
    },
  }
}

export function rowsText(count: number): string {
  return `${count.toLocaleString('en-US')} ${count === 1 ? 'row' : 'rows'}`
}
