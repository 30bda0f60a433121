/** Runs numbered cases of a fuzz target. A case depends only on the seed and its number, so it can run alone. */
import { createSimRandom, type SimRandom } from '../../../sim/world/random.ts'
import { createMutator, type Mutator } from './mutator.ts'

export type Format = {
  readonly name: string
  /** The share of the cases, relative to the other formats of the target. 1 when absent. */
  readonly weight?: number
  /** Builds a valid input and passes it, or one of its layers, through `mutate`. */
  input(random: SimRandom, mutate: Mutator): string
  /** True: the parser accepted the input. False: it gave its declared error. Throws on any other outcome. */
  check(input: string, random: SimRandom): boolean | Promise<boolean>
}

export type Finding = {
  readonly index: number
  readonly format: string
  readonly input: string
  readonly error: unknown
}
export type Counts = { cases: number; accepted: number }

export class Fuzzer {
  /** By format. */
  readonly counts = new Map<string, Counts>()
  /** The first case of each distinct failure. */
  readonly findings = new Map<string, Finding>()
  readonly #formats: readonly Format[]
  readonly #seed: number
  readonly #mutator: (random: SimRandom) => Mutator

  constructor(
    formats: readonly Format[],
    seed: number,
    mutator: (random: SimRandom) => Mutator = createMutator,
  ) {
    this.#formats = formats.flatMap((format) => Array.from({ length: format.weight ?? 1 }, () => format))
    this.#seed = seed
    this.#mutator = mutator
    for (const { name } of formats) this.counts.set(name, { cases: 0, accepted: 0 })
  }

  async runCase(index: number): Promise<void> {
    const random = createSimRandom(`${this.#seed}/${index}`)
    const format = this.#formats[index % this.#formats.length] as Format
    const input = format.input(random, this.#mutator(random))
    const counts = this.counts.get(format.name) as Counts
    counts.cases += 1
    try {
      if (await format.check(input, random)) counts.accepted += 1
    } catch (error) {
      const key = `${format.name} ${originOf(error)}`
      if (!this.findings.has(key)) this.findings.set(key, { index, format: format.name, input, error })
    }
  }
}

export function describeFinding(
  target: string,
  seed: number,
  { index, format, input, error }: Finding,
): string {
  return [
    `FAILED ${format}: ${error instanceof Error ? shorten(error.stack ?? error.message) : String(error)}`,
    `  input of length ${input.length}: ${JSON.stringify(input.slice(0, 300))}`,
    `  reproduce: node test/faults/fuzz/main.ts --target ${target} --seed ${seed} --first ${index} --cases 1`,
  ].join('\n')
}

/** The result, or undefined if `parse` threw the declared error. */
export function unlessRejected<Value>(
  declared: new (...args: never[]) => Error,
  parse: () => Value,
): Value | undefined {
  try {
    return parse()
  } catch (error) {
    if (error instanceof declared) return undefined
    throw error
  }
}

function originOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error)
  const frames = error.stack?.match(/^ +at .*\.ts:\d+/gm) ?? []
  return `${error.name} ${error.message.includes('call stack') ? '' : frames.slice(0, 2).join()}`
}

function shorten(stack: string): string {
  const lines = stack.split('\n').map((line) => line.slice(0, 200))
  return lines
    .slice(0, 20)
    .join('\n')
    .replaceAll(/[^\n -~]/g, '?')
}
