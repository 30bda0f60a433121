/** Preloaded into every thread by parallel.ts. Takes the load average from a file, and deletes the file to acknowledge it. */
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'

const file = `${process.env['BENCH_DIRECTORY']}/load-average`
let average = 0

os.loadavg = () => {
  if (existsSync(file)) {
    average = Number(readFileSync(file, 'utf8'))
    rmSync(file)
  }
  return [average, average, average]
}
syncBuiltinESMExports()
