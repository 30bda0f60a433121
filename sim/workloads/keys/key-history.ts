/**
 * Records clients' requests and replies in order, with one history for each group of keys that commands use
 * together.
 *
 * Time is the count of these events rather than the clock, so two events at the same virtual time are still
 * ordered.
 */
import assert from 'node:assert/strict'
import { type Call, checkLinearizability, type Verdict } from '../../checkers/linearizability.ts'
import { type KeyAnswer, type KeyOperation, lengthOf, makeKeyModel } from './key-model.ts'

export type KeyCall = Call<KeyOperation, KeyAnswer>

type OpenCall = {
  readonly client: string
  readonly input: KeyOperation
  readonly invokedAt: number
  readonly invokedMs: number
  answer: { readonly at: number; readonly output: KeyAnswer } | null
  answeredMs: number
  /** The call is excluded from the check: it was refused, or its outcome is irrelevant. */
  isVoid: boolean
}

export type Invocation = {
  answered(output: KeyAnswer): void
  /** The server reported that the command was not applied. */
  refused(): void
  /** The command may take effect at any time after its invocation, or never. */
  unknown(): void
}

/**
 * The step limits of the first and later linearizability searches. Most histories need a few thousand steps; a rare one with
 * a hundred unknown outcomes takes a minute.
 */
const STEPS_FIRST = 50_000
const STEPS_LAST = 1_000_000

export class KeyHistory {
  readonly keyCount: number
  readonly #nowMs: () => number
  readonly #calls: OpenCall[] = []
  #time = 0
  /** The number of client writes with an unknown outcome, which is what makes a history expensive to check. */
  unknownWrites = 0

  constructor(keyCount: number, nowMs: () => number) {
    this.keyCount = keyCount
    this.#nowMs = nowMs
  }

  get calls(): readonly KeyCall[] {
    return this.#calls.filter((call) => !call.isVoid)
  }

  get answered(): number {
    return this.#calls.filter((call) => call.answer !== null && call.input.kind !== 'expire').length
  }

  get unknown(): number {
    return this.calls.filter((call) => call.answer === null).length
  }

  invoke(client: string, input: KeyOperation): Invocation {
    const call: OpenCall = {
      client,
      input,
      invokedAt: ++this.#time,
      invokedMs: this.#nowMs(),
      answer: null,
      answeredMs: Number.POSITIVE_INFINITY,
      isVoid: false,
    }
    this.#calls.push(call)
    let isOpen = true
    const end = (): void => {
      assert(isOpen, 'an operation completes only once')
      isOpen = false
    }
    return {
      answered: (output) => {
        end()
        call.answer = { at: ++this.#time, output }
        call.answeredMs = this.#nowMs()
      },
      refused: () => {
        end()
        call.isVoid = true
      },
      unknown: () => {
        end()
        // Exclude an unanswered read from the check, because it constrains nothing.
        call.isVoid = input.kind === 'get'
        if (input.kind !== 'get' && input.kind !== 'expire') this.unknownWrites += 1
      },
    }
  }

  check(): Verdict {
    return checkKeyCalls(this.calls, this.keyCount)
  }

  /** Formats the last calls for a failure report. */
  timeline(count: number): string {
    return this.#calls
      .filter((call) => !call.isVoid)
      .slice(-count)
      .map(describe)
      .join('\n')
  }
}

export function checkKeyCalls(calls: readonly KeyCall[], keyCount: number): Verdict {
  const model = makeKeyModel(keyCount)
  // First try without the unanswered writes whose values were never read. They need not have been applied, so a linearization
  // without them is valid, and much faster to find.
  const seen = calls.map((call) => call.answer?.output ?? '').join(' ')
  const lengths = new Set(calls.map(lengthAppendedTo))
  const likely = calls.filter((call) => call.answer !== null || isSeen(call.input, seen, lengths))
  let verdict: Verdict = 'undecided'
  for (const [candidates, stepsMax] of [
    [likely, STEPS_FIRST],
    [likely, STEPS_LAST],
    [calls, STEPS_LAST],
  ] as const) {
    verdict = checkLinearizability(candidates, model, stepsMax)
    if (verdict === 'linearizable') break
  }
  return verdict
}

/** The value's length before this answered APPEND; -1 for any other call. */
function lengthAppendedTo({ input, answer }: KeyCall): number {
  return input.kind === 'append' && answer !== null ? Number(answer.output) - lengthOf(input.value) : -1
}

function isSeen(operation: KeyOperation, seen: string, lengths: ReadonlySet<number>): boolean {
  if (operation.kind === 'append') return seen.includes(operation.value)
  // Treat a write with a TTL as observed, because the key's later absence can reveal it.
  if (operation.kind !== 'set' || operation.expires !== 0) return true
  return operation.writes.some(([, value]) => seen.includes(value) || lengths.has(lengthOf(value)))
}

function describe(call: OpenCall): string {
  const answer = call.answer === null ? '?' : shorten(call.answer.output)
  const to = call.answer === null ? '…' : call.answeredMs.toFixed(1)
  return `${call.invokedMs.toFixed(1)}–${to} ${call.client} ${shorten(JSON.stringify(call.input))} → ${answer}`
}

function shorten(text: string): string {
  return text.length > 200 ? `${text.slice(0, 80)}…${text.slice(-80)}` : text
}
