/** Intercepts the calls of a file copy, for the wrappers that give simulated engines their latency and their size. */
import type { EngineFiles, IncomingEngine } from '../../src/env/engine-files.ts'

export type EngineFilesHooks = {
  /** Receives the outcome of every call. */
  readonly around?: <Result>(outcome: Promise<Result>) => Promise<Result>
  /** May throw, to fail the append. */
  readonly beforeAppend?: (name: string, bytes: number) => void
  /** Receives 1 when a checkpoint of the engine is made, and -1 when it is closed. */
  readonly onCheckpoint?: (name: string, change: number) => void
}

export function wrapEngineFiles(
  files: EngineFiles | undefined,
  hooks: EngineFilesHooks,
): EngineFiles | undefined {
  if (files === undefined) return undefined
  const { around = (outcome) => outcome, beforeAppend, onCheckpoint } = hooks
  const wrapIncoming = (name: string, incoming: IncomingEngine): IncomingEngine => ({
    label: incoming.label,
    totalBytes: incoming.totalBytes,
    get doneBytes() {
      return incoming.doneBytes
    },
    append: async (bytes) => {
      beforeAppend?.(name, bytes.length)
      await around(incoming.append(bytes))
    },
    finish: () => around(incoming.finish()),
    close: () => around(incoming.close()),
  })
  return {
    format: files.format,
    checkpoint: async (name, key) => {
      const checkpoint = await around(files.checkpoint(name, key))
      onCheckpoint?.(name, 1)
      return {
        ...checkpoint,
        read: (offset, bytes) => around(checkpoint.read(offset, bytes)),
        close: () => around(checkpoint.close()).finally(() => onCheckpoint?.(name, -1)),
      }
    },
    receive: async (name, listing, label) =>
      wrapIncoming(name, await around(files.receive(name, listing, label))),
    resume: async (name) => {
      const incoming = await around(files.resume(name))
      return incoming === null ? null : wrapIncoming(name, incoming)
    },
  }
}
