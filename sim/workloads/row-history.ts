/**
 * What clients asked of one collection and were answered, one history for each shard: a write to several shards is several
 * writes, and a read of several shards sees each at a moment of its own.
 *
 * Time is a count of these events, not the clock: two events at one virtual moment have an order.
 */
import { type Call, checkLinearizability, type Verdict } from '../checkers/linearizability.ts'
import { makeDeadEndTest } from './row-dead-ends.ts'
import { makeRowModel, type Row, type RowAnswer, type RowOperation } from './row-model.ts'

type OpenCall = {
  readonly client: string
  readonly input: RowOperation
  readonly invokedAt: number
  readonly invokedMs: number
  answer: { readonly at: number; readonly output: RowAnswer } | null
  /** The store said that it did not happen, or nobody cares whether it did. */
  isVoid: boolean
}

export type RowInvocation = {
  readonly answered: (output: RowAnswer) => void
  /** It did not happen: the store said so. */
  readonly refused: () => void
  /** It may happen at any time from its invocation on, or never. */
  readonly unknown: () => void
}

/** Most histories need a few thousand. */
const STEPS_FIRST = 50_000
const STEPS_LAST = 1_000_000
/** How long before its answer a change is first taken to have happened. */
const LATE_EVENTS = 20

export class RowHistory {
  readonly #keyCount: number
  readonly #nowMs: () => number
  readonly #shards: readonly OpenCall[][]
  #time = 0
  unknownWrites = 0

  constructor(shardCount: number, keyCount: number, nowMs: () => number) {
    this.#keyCount = keyCount
    this.#nowMs = nowMs
    this.#shards = Array.from({ length: shardCount }, () => [])
  }

  get answered(): number {
    return this.#shards.flat().filter(({ answer }) => answer !== null).length
  }

  invoke(client: string, shard: number, input: RowOperation): RowInvocation {
    const call: OpenCall = {
      client,
      input,
      invokedAt: ++this.#time,
      invokedMs: this.#nowMs(),
      answer: null,
      isVoid: false,
    }
    this.#shards[shard]?.push(call)
    return {
      answered: (output) => {
        call.answer = { at: ++this.#time, output }
      },
      refused: () => {
        call.isVoid = true
      },
      unknown: () => {
        // A read that nobody saw the answer of says nothing.
        if (input.kind === 'read' || input.kind === 'count') call.isVoid = true
        else this.unknownWrites += 1
      },
    }
  }

  /** Throws when the answers have no explanation. */
  check(name: string): void {
    for (const [shard, open] of this.#shards.entries()) {
      const calls = open.filter(({ isVoid }) => !isVoid)
      const verdict = checkRowCalls(calls, this.#keyCount)
      if (verdict === 'linearizable') continue
      throw new Error(
        `the answers about shard ${shard} of collection ${name} have no explanation: ${verdict}`,
      )
    }
  }

  story(count: number): string {
    return this.#shards
      .flatMap((calls, shard) => [
        `shard ${shard}`,
        ...calls
          .filter(({ isVoid }) => !isVoid)
          .slice(-count)
          .map(describe),
      ])
      .join('\n')
  }
}

export function checkRowCalls(calls: readonly Call<RowOperation, RowAnswer>[], keyCount: number): Verdict {
  const seen = new Set(calls.flatMap(({ answer }) => rowsOf(answer?.output)).map(([, serial]) => serial))
  const model = makeRowModel(keyCount)
  // Rows that nobody ever saw explain nothing, and an explanation without them is found much sooner.
  const wasSeen = (input: RowOperation): boolean =>
    input.kind === 'write' && input.rows.some(([, serial]) => seen.has(serial))
  const likely = calls.filter(
    ({ input, answer }) => answer !== null || input.kind !== 'write' || wasSeen(input),
  )
  // A change that waited long has mostly waited for a leader. An order within a shorter span is one within the whole.
  const late = likely.map((call) =>
    call.answer?.output.kind !== 'done' || wasSeen(call.input)
      ? call
      : { ...call, invokedAt: Math.max(call.invokedAt, call.answer.at - LATE_EVENTS) },
  )
  let verdict: Verdict = 'undecided'
  for (const [candidates, stepsMax] of [
    [likely, STEPS_FIRST],
    [late, STEPS_FIRST],
    [likely, STEPS_LAST],
    [calls, STEPS_LAST],
  ] as const) {
    const isDeadEnd = makeDeadEndTest(candidates, model)
    verdict = checkLinearizability(candidates, { ...model, isDeadEnd }, stepsMax)
    if (verdict === 'linearizable') break
  }
  return verdict
}

function rowsOf(answer: RowAnswer | undefined): readonly Row[] {
  return answer?.kind === 'rows' ? answer.rows : []
}

function describe({ client, input, invokedAt, invokedMs, answer }: OpenCall): string {
  const output = answer === null ? '…' : `${answer.at} ${JSON.stringify(answer.output)}`
  return `${invokedMs.toFixed(1)} ${client} ${JSON.stringify(input)} ${invokedAt}–${output}`
}
