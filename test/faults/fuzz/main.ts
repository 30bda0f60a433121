/** The command line of the parser fuzzer. Exits with 1 if a case failed, and with 2 on a usage error. */
import { parseArgs } from 'node:util'
import { describeFinding, Fuzzer } from './fuzzer.ts'
import { TARGETS } from './targets.ts'

const USAGE = `usage: node test/faults/fuzz/main.ts --target ${[...TARGETS.keys()].join('|')} [--seed N] [--seconds N | --cases N] [--first N]`
const DEFAULT_SECONDS = 10
const PROGRESS_INTERVAL_MS = 10_000

function usageError(problem: string): never {
  console.error(`${problem}\n${USAGE}`)
  process.exit(2)
}

function readOptions(): Readonly<Record<string, string | undefined>> {
  const text = { type: 'string' } as const
  try {
    return parseArgs({ options: { target: text, seed: text, seconds: text, cases: text, first: text } })
      .values
  } catch (error) {
    return usageError((error as Error).message)
  }
}

const options = readOptions()

function integerOption(name: string, fallback: number): number {
  const text = options[name]
  if (text === undefined) return fallback
  return /^\d{1,15}$/.test(text) ? Number(text) : usageError(`--${name} must be a non-negative integer`)
}

function cpuSeconds(): string {
  const { user, system } = process.cpuUsage()
  return ((user + system) / 1e6).toFixed(1)
}

const target = options['target'] ?? ''
const load = TARGETS.get(target) ?? usageError('--target must name a target')
const seed = integerOption('seed', 1)
const first = integerOption('first', 0)
const cases = integerOption('cases', Number.POSITIVE_INFINITY)
const seconds = integerOption('seconds', Number.isFinite(cases) ? Number.POSITIVE_INFINITY : DEFAULT_SECONDS)

const fuzzer = new Fuzzer(await load(), seed)
const startMs = performance.now()
let [nowMs, reportedMs, done, shown] = [startMs, startMs, 0, 0]
let slowest = { index: first, durationMs: 0 }
const progress = (): string =>
  `${target}, seed ${seed}: ${done} cases in ${Math.round((nowMs - startMs) / 1000)} s, ${cpuSeconds()} s of CPU time, ${shown} distinct failures`

while (done < cases && nowMs - startMs < seconds * 1000) {
  const [index, beforeMs] = [first + done, nowMs]
  await fuzzer.runCase(index)
  done += 1
  nowMs = performance.now()
  if (nowMs - beforeMs > slowest.durationMs) slowest = { index, durationMs: nowMs - beforeMs }
  if (fuzzer.findings.size > shown) {
    for (const finding of [...fuzzer.findings.values()].slice(shown))
      console.log(describeFinding(target, seed, finding))
    shown = fuzzer.findings.size
  }
  if (nowMs - reportedMs >= PROGRESS_INTERVAL_MS) {
    reportedMs = nowMs
    console.log(progress())
  }
}

console.log(progress())
for (const [name, counts] of fuzzer.counts) {
  if (counts.cases === 0) continue
  console.log(
    `  ${name}: ${counts.cases} cases, ${((100 * counts.accepted) / counts.cases).toFixed(1)} % accepted`,
  )
}
console.log(`  slowest case: number ${slowest.index}, ${Math.round(slowest.durationMs)} ms`)
console.log(`  peak RSS: ${Math.round(process.resourceUsage().maxRSS / 1024)} MiB`)
process.exitCode = shown === 0 ? 0 : 1
