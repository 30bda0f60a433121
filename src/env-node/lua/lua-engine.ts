/**
 * Runs one Lua job at a time in an interpreter, which it creates on first use and replaces after a trap.
 * Each script and function library is compiled once per interpreter.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import type { LuaCode, LuaHost, LuaJob, LuaOutcome, LuaValue } from '../../env/lua.ts'
import { type InstanceHost, LuaInstance } from './lua-instance.ts'
import { fromTagged, numberText, toResp2, toResp3 } from './lua-values.ts'
import type { WireValue } from './lua-wire.ts'
import { andThen, type MaybePromise } from './maybe-promise.ts'
import { PRELUDE } from './prelude.ts'

/** The fuel that a script may use on the event loop: about 10 ms of CPU time. */
export const INLINE_FUEL = 3_000_000
/** Beyond this much compiled source, the interpreter is replaced. */
const COMPILED_BYTES_MAX = 8 * 1024 * 1024
const COMPILED_OVERHEAD_BYTES = 1024
const LOG_LINES_MAX = 100
const LOG_LINE_BYTES_MAX = 16 * 1024
/** The prelude treats an empty error as an interruption. */
const INTERRUPT: WireValue = { kind: 'error', text: '' }
const STOP = new Error('the job was stopped')
const STOPPED: LuaOutcome = { kind: 'stopped' }
const RADIX: Readonly<Record<string, number>> = { o: 8, u: 10, x: 16, X: 16 }
const U64_MAX = 2n ** 64n - 1n

type Running = {
  readonly host: LuaHost<MaybePromise<LuaValue | undefined>>
  readonly charge: (fuel: number) => MaybePromise<void>
  protocol: number
  logLines: number
  isInterrupted: boolean
  /** The exception that the host threw. It is a bug of the host, not a trap. */
  failure?: unknown
}

export class LuaEngine {
  readonly #isSuspendable: boolean
  #instance: LuaInstance | null = null
  readonly #compiled = { compile: new Set<string>(), register: new Set<string>() }
  #compiledBytes = 0
  #running: Running | null = null

  /** A blocking engine is used with `run`, a suspendable one with `runSuspending`. */
  constructor(mode: 'blocking' | 'suspendable' = 'blocking') {
    this.#isSuspendable = mode === 'suspendable'
  }

  run(job: LuaJob, host: LuaHost<LuaValue | undefined>, fuel: number): LuaOutcome {
    assert(!this.#isSuspendable)
    let left = fuel
    const running = this.#begin(host, (used) => {
      left -= used
      if (left < 0) throw STOP
    })
    try {
      return this.#succeed(running, this.#execute(job) as LuaValue)
    } catch (error) {
      return this.#fail(running, error)
    }
  }

  /** Awaits `mayContinue` after each `FUEL_PER_TICK`, and stops the job if it returns false. */
  async runSuspending(
    job: LuaJob,
    host: Running['host'],
    mayContinue: () => MaybePromise<boolean>,
  ): Promise<LuaOutcome> {
    assert(this.#isSuspendable)
    const running = this.#begin(host, () =>
      andThen(mayContinue(), (isAllowed) => {
        if (!isAllowed) throw STOP
      }),
    )
    try {
      return this.#succeed(running, await this.#execute(job))
    } catch (error) {
      return this.#fail(running, error)
    }
  }

  #begin(host: Running['host'], charge: Running['charge']): Running {
    assert(this.#running === null, 'another job is already running')
    this.#running = { host, charge, protocol: 2, logLines: 0, isInterrupted: false }
    return this.#running
  }

  #succeed(running: Running, reply: LuaValue): LuaOutcome {
    this.#running = null
    if (this.#instance?.hasGrown === true || this.#compiledBytes > COMPILED_BYTES_MAX) this.#instance = null
    return running.isInterrupted ? STOPPED : { kind: 'reply', reply }
  }

  #fail(running: Running, error: unknown): LuaOutcome {
    this.#running = null
    this.#instance = null
    if (error === running.failure) throw error
    if (error === STOP || running.isInterrupted) return STOPPED
    return { kind: 'crashed', reason: error instanceof Error ? error.message : String(error) }
  }

  #execute(job: LuaJob): MaybePromise<LuaValue> {
    const instance = this.#instance
    if (instance === null) return andThen(this.#start(), () => this.#execute(job))
    if (job.kind === 'compile' || job.kind === 'register') return this.#compile(instance, job.kind, job.code)
    const step = job.kind === 'eval' ? 'compile' : 'register'
    if (!this.#compiled[step].has(job.code.sha))
      return andThen(this.#compile(instance, step, job.code), (reply) =>
        this.#compiled[step].has(job.code.sha) ? this.#execute(job) : reply,
      )
    const name = job.kind === 'fcall' ? job.name : ''
    return andThen(
      instance.evaluate(entry(job.kind, job.code.sha, name, job.seed), job.keys, job.args),
      fromTagged,
    )
  }

  #compile(
    instance: LuaInstance,
    step: 'compile' | 'register',
    { sha, source }: LuaCode,
  ): MaybePromise<LuaValue> {
    return andThen(instance.evaluate(entry(step, sha, '', 0), [], [source]), (tagged) => {
      const reply = fromTagged(tagged)
      if (reply === null || Array.isArray(reply)) this.#compiled[step].add(sha)
      this.#compiledBytes += source.length + COMPILED_OVERHEAD_BYTES
      return reply
    })
  }

  #start(): MaybePromise<void> {
    const host: InstanceHost = {
      command: (args) => this.#command(args),
      control: (args) => this.#control(instance, args),
      // Starting the interpreter is not charged to the job.
      charge: (fuel) => (this.#instance === null ? undefined : (this.#running as Running).charge(fuel)),
    }
    const instance: LuaInstance = new LuaInstance(host, this.#isSuspendable)
    const loaded = andThen(instance.start(), () =>
      instance.evaluate("assert(loadstring(ARGV[1], '@prelude'))()", [], [PRELUDE]),
    )
    return andThen(loaded, (reply) => {
      assert.deepEqual(reply, null)
      this.#compiled.compile.clear()
      this.#compiled.register.clear()
      this.#compiledBytes = 0
      this.#instance = instance
    })
  }

  #command(args: ByteString[]): MaybePromise<WireValue> {
    const running = this.#running as Running
    try {
      const reply = running.isInterrupted ? undefined : running.host.call(args)
      if (!(reply instanceof Promise)) return toWire(running, reply)
      return reply.then(
        (awaited) => toWire(running, awaited),
        (error: unknown) => failHost(running, error),
      )
    } catch (error) {
      return failHost(running, error)
    }
  }

  /** Handles a control request from the Lua prelude. */
  #control(instance: LuaInstance, [request, first = '', second = '', third]: ByteString[]): WireValue {
    if (request === 'abort') throw new RangeError(first)
    if (request === 'number') return numberText(first)
    if (request === 'parse') return parseUnsigned(first, second, Number(third))
    if (request === 'unsigned') {
      const digits = BigInt.asUintN(64, BigInt(first)).toString(RADIX[second])
      return second === 'X' ? digits.toUpperCase() : digits
    }
    if (request === 'readonly') instance.setReadonly(Number(first), second === '1')
    else if (request === 'protocol') (this.#running as Running).protocol = Number(first)
    else this.#log(Number(first), second)
    return null
  }

  /** Limits the number and length of a job's log lines, so that a script cannot flood the log. */
  #log(level: number, message: ByteString): void {
    const running = this.#running as Running
    running.logLines += 1
    if (running.logLines <= LOG_LINES_MAX) running.host.log(level, message.slice(0, LOG_LINE_BYTES_MAX))
  }
}

function toWire(running: Running, reply: LuaValue | undefined): WireValue {
  running.isInterrupted = reply === undefined
  if (reply === undefined) return INTERRUPT
  return running.protocol === 2 ? toResp2(reply) : toResp3(reply)
}

function failHost(running: Running, error: unknown): never {
  running.failure = error
  throw error
}

function entry(operation: LuaJob['kind'], sha: string, name: string, seed: number): string {
  assert(/^\w*$/.test(sha + name), 'only identifiers may be inserted into Lua source')
  return `return _G('${operation}','${sha}','${name}',${seed})`
}

/** C's `strtoull`: it saturates, and a minus sign wraps. */
function parseUnsigned(sign: string, digits: string, base: number): string {
  let value = 0n
  for (const digit of digits) {
    value = value * BigInt(base) + BigInt(Number.parseInt(digit, base))
    if (value > U64_MAX) return String(U64_MAX)
  }
  return String(BigInt.asUintN(64, sign === '-' ? -value : value))
}
