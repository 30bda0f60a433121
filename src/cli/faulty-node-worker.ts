/**
 * The entry point of a fault drill's nodes: `holdfast start` with devices that fail when the parent process says so.
 *
 * An ordinary node must never inject a fault. So this is a separate program: the `holdfast` command does not load the injector,
 * and no option, variable or request can make it do so.
 */

import { receiveFaults } from '../drills/fault-injector.ts'
import { runProgram } from './program.ts'

process.exit(
  await runProgram(process.argv.slice(2), {
    environment: process.env,
    processId: process.pid,
    write: (text) => void process.stdout.write(text),
    writeError: (text) => void process.stderr.write(text),
    exit: (code) => process.exit(code),
    wrapDevices: await receiveFaults(),
  }),
)
