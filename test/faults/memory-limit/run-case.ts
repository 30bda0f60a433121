/** Doubles the size of a call until it is refused. All callers then send the largest size that was answered, and the largest of all. */
import type { Caller, Case } from './call-cases.ts'
import { MIB } from './limited-cluster.ts'

const REFUSAL = /memoryExhausted|parameterTooLarge|result size limit/
/** `open()` copies arguments at once, so it cannot make concurrent calls wait as a socket does. */
const COPY_REFUSAL = /no memory to copy the arguments at present/

export async function isAnswered(call: Promise<unknown>, refusal: RegExp = REFUSAL): Promise<boolean> {
  try {
    await call
    return true
  } catch (error) {
    const { code, message } = error as Error & { readonly code?: string }
    if (refusal.test(`${code} ${message}`)) return false
    throw error
  }
}

export async function runCase(
  usedBytes: () => number,
  callers: readonly Caller[],
  [min, max, call]: Case,
  mustAnswerMin = true,
): Promise<void> {
  const usedMib = (): number => Math.round(usedBytes() / MIB)
  const send = async (count: number, size: number): Promise<number> => {
    const before = usedMib()
    let peak = before
    const sampler = setInterval(() => {
      peak = Math.max(peak, usedMib())
    }, 10).unref()
    process.stdout.write(`  ${count} × ${size}: `)
    const calls = callers.slice(0, count).map((caller) => call(caller, size))
    const outcomes = calls.map((one) =>
      size === min && mustAnswerMin ? isAnswered(one, COPY_REFUSAL) : isAnswered(one),
    )
    const answered = await Promise.all(outcomes).finally(() => clearInterval(sampler))
    const { length } = answered.filter(Boolean)
    console.log(`${length} answered, ${before} to ${peak} MiB`)
    return length
  }
  let size = min
  await send(1, size)
  while (size < max && (await send(1, Math.min(max, 2 * size))) === 1) size = Math.min(max, 2 * size)
  if (callers.length > 1) await send(callers.length, size)
  if (size < max) await send(callers.length, max)
}
