/**
 * Records clients' requests and replies for one collection, with one history per shard: a multi-shard write
 * is several writes, and a multi-shard read sees each shard at a different moment.
 *
 * Time is the count of these events rather than the clock, so two events at the same virtual time are still
 * ordered.
 */
import { type Call, checkLinearizability, type Verdict } from '../../checkers/linearizability.ts'
import { makeDeadEndTest } from './row-dead-ends.ts'
import { makeRowModel, type Row, type RowAnswer, type RowOperation } from './row-model.ts'

type OpenCall = {
  readonly client: string
  readonly input: RowOperation
  readonly invokedAt: number
  readonly invokedMs: number
  answer: { readonly at: number; readonly output: RowAnswer } | null
  /** The call is excluded from the check: it was refused, or its outcome is irrelevant. */
  isVoid: boolean
}

export type RowInvocation = {
  readonly answered: (output: RowAnswer) => void
  /** The store reported that the operation was not applied. */
  readonly refused: () => void
  /** The operation may take effect at any time after its invocation, or never. */
  readonly unknown: () => void
}

/** The step limits of the first and later linearizability searches. Most histories need a few thousand steps. */
const STEPS_FIRST = 50_000
const STEPS_LAST = 1_000_000
/** One early search pass assumes that a change took effect at most this many events before its reply. */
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
        // Exclude an unanswered read from the check, because it constrains nothing.
        if (input.kind === 'read' || input.kind === 'count') call.isVoid = true
        else this.unknownWrites += 1
      },
    }
  }

  /** Throws unless the history is linearizable. */
  check(name: string): void {
    for (const [shard, open] of this.#shards.entries()) {
      const calls = open.filter(({ isVoid }) => !isVoid)
      const verdict = checkRowCalls(calls, this.#keyCount)
      if (verdict === 'linearizable') continue
      throw new Error(`shard ${shard} of collection ${name} fails the linearizability check: ${verdict}`)
    }
  }

  timeline(count: number): string {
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
  // First try without the unanswered writes whose rows were never read, which is much faster.
  const wasSeen = (input: RowOperation): boolean =>
    input.kind === 'write' && input.rows.some(([, serial]) => seen.has(serial))
  const likely = calls.filter(
    ({ input, answer }) => answer !== null || input.kind !== 'write' || wasSeen(input),
  )
  // A slow change has usually waited for a leader and taken effect shortly before its reply, so move its invocation later. A
  // linearization of the shortened intervals is also valid for the original history.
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
