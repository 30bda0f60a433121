/** The data of the spike benchmark, and the open loop that offers its requests. */
import { setTimeout as sleep } from 'node:timers/promises'

/** The settings of docs/guide/deploying.md. A request is good if it ends within its timeout. */
export const TIMEOUT_MS = 1_000
export const MAX_WAIT_MS = 100
export const DIMENSION = 64
export const HITS = 10
const ROW_COUNT = 8_000

export type Product = { id: number; category: string; price: number; text: string; vector: number[] }
/** The numbers of the requests whose transaction, and whose job, was written. */
export type Writes = { readonly orders: number[]; readonly jobs: number[] }
export type Store = {
  /** A get, an aggregate, a hybrid search, a transaction and a job add. False if the store refused one, or timed out. */
  request(number: number, acknowledged: Writes): Promise<boolean>
  /** Ends the store's other clients, and checks their writes. `sold` is the total that the transactions have incremented. */
  readBack(): Promise<Writes & { readonly sold: number }>
}
/** The latency counts from the scheduled arrival, and is infinite for a failed request. */
export type Sample = { readonly arrivalMs: number; readonly latencyMs: number }
export type Phase = readonly [perSecond: number, durationMs: number]

export const PRODUCTS: readonly Product[] = Array.from({ length: ROW_COUNT }, (_, id) => ({
  id,
  category: `category-${id % 20}`,
  price: (id * 37) % 1_000,
  text: [31, 127, 509].map((words) => `w${words}x${id % words}`).join(' '),
  vector: Array.from({ length: DIMENSION }, (_, at) => Math.sin((id + 1) * (at + 1))),
}))

export function productOf(number: number): Product {
  return PRODUCTS[(number * 7_919) % ROW_COUNT] as Product
}

export async function offer(request: () => Promise<boolean>, phases: readonly Phase[]): Promise<Sample[]> {
  const startedMs = performance.now()
  const samples: Promise<Sample>[] = []
  const run = async (arrivalMs: number): Promise<Sample> => ({
    arrivalMs,
    latencyMs: (await request()) ? performance.now() - startedMs - arrivalMs : Number.POSITIVE_INFINITY,
  })
  let [arrivalMs, endMs] = [0, 0]
  for (const [perSecond, durationMs] of phases)
    for (endMs += durationMs; arrivalMs < endMs; arrivalMs += 1_000 / perSecond) {
      const earlyMs = startedMs + arrivalMs - performance.now()
      if (earlyMs > 0) await sleep(earlyMs)
      samples.push(run(arrivalMs))
    }
  return Promise.all(samples)
}

/** The requests per second that a closed loop completes. */
export async function closedRate(
  request: () => Promise<boolean>,
  callers: number,
  durationMs: number,
): Promise<number> {
  const startedMs = performance.now()
  let count = 0
  const call = async (): Promise<void> => {
    while (performance.now() - startedMs < durationMs) if (await request()) count += 1
  }
  await Promise.all(Array.from({ length: callers }, call))
  return (1_000 * count) / (performance.now() - startedMs)
}
