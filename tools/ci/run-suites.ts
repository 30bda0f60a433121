/** Runs suites part by part. A failure stops nothing else, and a part that has passed on the same files does not run again. */
import { appendFileSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { stripVTControlCharacters } from 'node:util'
import type { Inputs } from './inputs.ts'
import { type Policy, type Report, reportOn } from './report.ts'
import {
  appendResult,
  describeTree,
  RESULTS_DIRECTORY,
  type Result,
  readInputs,
  readResults,
  readTree,
  type Tree,
} from './results.ts'
import { runCommand } from './run-command.ts'
import { nextSuite, type Suite, slowPartMs, TIMEOUT_MINUTES } from './suite.ts'
import { judge, type Verdict } from './verdict.ts'

export type RunOptions = Policy & {
  readonly root: string
  /** The suites that run even if they have passed on the same files. */
  readonly repeated: readonly string[]
  /**
   * The length of a stage. The run starts a part only if it would end within this time on a slow host, and interrupts it if it does
   * not. The first part is exempt, so every stage makes progress.
   */
  readonly stageMs?: number
  /** Ends the running commands, and starts no more. */
  readonly signal: AbortSignal
  readonly print: (line: string) => void
}

export function runSuites(suites: readonly Suite[], options: RunOptions): Promise<Report> {
  return new Run(options).all(suites)
}

class Run {
  readonly #options: RunOptions
  readonly #tree: Tree
  readonly #inputs: Inputs
  readonly #results: Result[]
  readonly #startMs = performance.now()
  #hasStartedPart = false
  /** By command. Null means interrupted. */
  readonly #setups = new Map<string, Promise<Verdict | null>>()

  constructor(options: RunOptions) {
    this.#options = options
    this.#tree = readTree(options.root)
    this.#inputs = readInputs(options.root, this.#tree)
    this.#results = readResults(options.root).filter(({ suite }) => !options.repeated.includes(suite))
  }

  async all(suites: readonly Suite[]): Promise<Report> {
    const { print, signal } = this.#options
    print(`== checking ${describeTree(this.#tree)} ==`)
    let waiting = suites.filter((suite) => this.#partsLeft(suite).length > 0)
    const running = new Map<Suite, Promise<unknown>>()
    for (;;) {
      const suite = signal.aborted ? undefined : nextSuite(waiting, [...running.keys()])
      if (suite !== undefined) {
        waiting = waiting.filter((other) => other !== suite)
        running.set(
          suite,
          this.#runSuite(suite).then(() => running.delete(suite)),
        )
      } else if (running.size > 0) await Promise.race(running.values())
      else return reportOn(suites, this.#results, this.#tree, this.#inputs, this.#options)
    }
  }

  /** A part that skipped tests runs again, because the host may now have what it lacked. */
  #partsLeft(suite: Suite): readonly string[] {
    const { name, parts } = suite
    const inputs = this.#inputs.digestOf(suite)
    return parts.filter((part) => {
      const last = this.#results.findLast(
        (result) => result.inputs === inputs && result.suite === name && result.command === part,
      )
      const isSkipAllowed = last?.state === 'skipped' && this.#options.allowedSkips.includes(name)
      return last?.state !== 'passed' && !isSkipAllowed
    })
  }

  async #runSuite(suite: Suite): Promise<void> {
    if (!this.#fitsStage(suite)) return
    const setup = await this.#setUp(suite)
    if (setup === null) return
    const inputs = this.#inputs.digestOf(suite)
    for (const command of this.#partsLeft(suite)) {
      if (!this.#fitsStage(suite)) return
      const change = this.#describeChange(suite)
      if (this.#options.isRelease && change !== null) {
        // The build may be outdated, so no pass could be recorded.
        this.#options.print(`== ${suite.name}: not run, because ${change} ==`)
        return
      }
      const startMs = performance.now()
      const execution = setup.state === 'passed' ? this.#execute(suite, command) : Promise.resolve(setup)
      this.#hasStartedPart = true
      const verdict = await execution
      if (verdict === null) return
      const seconds = Math.round((performance.now() - startMs) / 1_000)
      const endedAt = new Date().toISOString()
      const result = { tree: this.#tree, inputs, suite: suite.name, command, ...verdict, seconds, endedAt }
      this.#record(result, change ?? this.#describeChange(suite))
    }
  }

  #fitsStage(suite: Suite): boolean {
    return slowPartMs(suite) <= this.#stageMsLeft()
  }

  #stageMsLeft(): number {
    const { stageMs } = this.#options
    if (stageMs === undefined || !this.#hasStartedPart) return Number.POSITIVE_INFINITY
    return stageMs - (performance.now() - this.#startMs)
  }

  /** A result is stored only if the suite's files were unchanged when the part started and when it ended. */
  #record(result: Result, change: string | null): void {
    const { root, print, isRelease } = this.#options
    print(`== ${result.suite}: ${result.state === 'failed' ? `FAILED: ${result.notes[0]}` : result.state} ==`)
    if (change === null) {
      appendResult(root, result)
      this.#results.push(result)
    } else {
      const notes = [...result.notes, `not recorded, because ${change}`]
      this.#results.push({ ...result, notes, state: isRelease ? 'failed' : result.state })
    }
  }

  /** Returns null if the suite's files are as they were when the run began. */
  #describeChange(suite: Suite): string | null {
    const { root } = this.#options
    const tree = readTree(root)
    if (tree.id === this.#tree.id || readInputs(root, tree).digestOf(suite) === this.#inputs.digestOf(suite))
      return null
    return `its files changed during the run (git diff --stat ${this.#tree.id.slice(0, 8)} ${tree.id.slice(0, 8)})`
  }

  /** Suites share what they install, so each command waits for those before it. */
  async #setUp(suite: Suite): Promise<Verdict | null> {
    for (const command of suite.setup ?? []) {
      const earlier = Promise.all(this.#setups.values())
      const done = this.#setups.get(command) ?? earlier.then(() => this.#execute(suite, command))
      this.#setups.set(command, done)
      const verdict = await done
      if (verdict === null) return null
      if (verdict.state !== 'passed') return { ...verdict, notes: [`setup ${verdict.state}: ${command}`] }
    }
    return { state: 'passed', notes: [] }
  }

  /** Returns null if the run is interrupted, or the stage ends. */
  async #execute(suite: Suite, command: string): Promise<Verdict | null> {
    const { root, signal, print } = this.#options
    if (signal.aborted) return null
    const logs = join(root, RESULTS_DIRECTORY, this.#tree.id.slice(0, 8))
    mkdirSync(logs, { recursive: true })
    const lines: string[] = []
    const write = (line: string, prefix = ''): void => {
      appendFileSync(join(logs, `${suite.name}.log`), `${line}\n`)
      print(prefix + line)
    }
    const onLine = (line: string): void => {
      lines.push(stripVTControlCharacters(line))
      // The lines of two suites interleave.
      write(line, suite.load === 'alone' ? '' : `${suite.name} | `)
    }
    write(`\n== ${suite.name} (at ${Math.round(process.uptime())} s): ${command} ==`)
    const timeoutMs = (suite.timeoutMinutes ?? TIMEOUT_MINUTES) * 60_000
    const stageMsLeft = this.#stageMsLeft()
    const exit = await runCommand(command, {
      directory: root,
      timeoutMs: Math.min(timeoutMs, stageMsLeft),
      signal,
      onLine,
    })
    const hasStageEnded = exit === 'timeout' && stageMsLeft < timeoutMs
    return exit === 'interrupt' || hasStageEnded ? null : judge(command, exit, lines.join('\n'), root)
  }
}
