/** The process facilities that a command may use, so that tests can run commands in-process. */
import type { WorldParts } from '../runtime/compose-world.ts'

export type CommandContext = {
  readonly environment: Readonly<Record<string, string | undefined>>
  readonly processId: number
  /** Standard output. */
  write(text: string): void
  /** Standard error. */
  writeError(text: string): void
  /** Standard error is a terminal. */
  readonly isTerminal?: boolean
  /** Prompts on standard error, and resolves with the answer. Absent unless standard input is a terminal. */
  readonly ask?: (question: string) => Promise<string>
  /** Only a drill's nodes have it (cli/faulty-node-worker.ts). The `holdfast` command never sets it. */
  readonly wrapDevices?: WorldParts['wrapDevices']
  /** A `ChildOptions.launcher` for each node of a recovery drill. A test sets it, to limit their memory. */
  readonly launcherOfDrillNode?: (id: string) => readonly string[]
  /** Exits the process immediately. */
  exit(code: number): never
}

export const EXIT_OK = 0
export const EXIT_FAILED = 1
/** The node was removed from its cluster, so a supervisor should not restart it (EX_CONFIG). */
export const EXIT_REMOVED = 78
/** The exit code that shells report for a process ended by Ctrl-C. */
export const EXIT_INTERRUPTED = 130
