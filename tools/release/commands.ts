/** Runs the programs that a release needs. */
import { spawnSync } from 'node:child_process'

/** A failure that the user can correct. The command prints its message without a stack trace. */
export class ReleaseError extends Error {}

/** Returns the program's standard output, and passes its standard error through. Throws unless it exits with 0. */
export function output(cwd: string, program: string, ...args: readonly string[]): string {
  return execute(cwd, program, args, 'pipe')
}

/** Like `output`, but shows the standard output too, as the progress of a long step. */
export function run(cwd: string, program: string, ...args: readonly string[]): void {
  execute(cwd, program, args, 'inherit')
}

/** Whether the program is installed and exits with 0. Prints nothing. */
export function succeeds(cwd: string, program: string, ...args: readonly string[]): boolean {
  return spawnSync(program, args, { cwd, stdio: 'ignore' }).status === 0
}

function execute(cwd: string, program: string, args: readonly string[], stdout: 'pipe' | 'inherit'): string {
  const result = spawnSync(program, args, {
    cwd,
    encoding: 'utf8',
    maxBuffer: 2 ** 26,
    stdio: ['ignore', stdout, 'inherit'],
  })
  if (result.status === 0) return result.stdout ?? ''
  const reason = result.error?.message ?? result.signal ?? `exit code ${result.status}`
  throw new ReleaseError(`${[program, ...args].join(' ')} failed: ${reason}`)
}
