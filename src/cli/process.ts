/** The process wrapper of every `holdfast` command: runs the program with its arguments and exits with its code. */

import { isatty } from 'node:tty'
import { EXIT_FAILED, EXIT_OK } from '../cli-support/command-context.ts'
import { runProgram } from './program.ts'

// A node keeps serving when its output is unwritable. Other commands exit, but a closed pipe, as in `holdfast status | head`, is
// not an error.
const isServer = process.argv[2] === 'start'
for (const stream of [process.stdout, process.stderr]) {
  stream.on('error', (error: NodeJS.ErrnoException) => {
    if (!isServer) process.exit(error.code === 'EPIPE' ? EXIT_OK : EXIT_FAILED)
  })
}

/** The end of the input is an empty answer. */
async function ask(question: string): Promise<string> {
  const { createInterface } = await import('node:readline')
  process.stderr.write(question)
  for await (const line of createInterface({ input: process.stdin })) return line
  return ''
}

const context = {
  ...(isatty(0) && { ask }),
  environment: process.env,
  processId: process.pid,
  write: (text: string): void => void process.stdout.write(text),
  writeError: (text: string): void => void process.stderr.write(text),
  isTerminal: process.stderr.isTTY === true,
  exit: (code: number): never => process.exit(code),
}

let code: number
try {
  code = await runProgram(process.argv.slice(2), context)
} catch (thrown) {
  const { reportError } = await import('../cli-support/report-error.ts')
  reportError(context, 'the command failed', thrown)
  code = EXIT_FAILED
}
// Writes to pipes are asynchronous, so exiting before a flush would truncate the output.
const flush = (stream: NodeJS.WriteStream): Promise<void> =>
  new Promise((resolve) => stream.write('', () => resolve()))
await Promise.all([flush(process.stdout), flush(process.stderr)])
process.exit(code)
