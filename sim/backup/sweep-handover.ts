/**
 * Injects every fault at every request of a handover. The argument selects a share of the cases, here the second of four:
 *
 *   node sim/backup/sweep-handover.ts 2/4
 */
import { parseArgs } from 'node:util'
import { sweepHandover } from './run-handover.ts'

const { positionals } = parseArgs({ allowPositionals: true })
process.stdout.write(`${await sweepHandover(positionals[0] ?? '1/1')}\n`)
