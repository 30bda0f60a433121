/** Long computations on a payload are generators that pause regularly, so that RESTORE can run in parts (state/keys/transactions/parts.ts). */

export type Pausing<Result> = Generator<null, Result, unknown>

const ITEMS_PER_PAUSE = 4_096

export function* visitAll<Item>(
  items: Iterable<Item>,
  visit: (item: Item) => unknown,
  itemsPerPause: number = ITEMS_PER_PAUSE,
): Pausing<void> {
  let count = 0
  for (const item of items) {
    visit(item)
    if (++count % itemsPerPause === 0) yield null
  }
}

export function* mapAll<Item, Result>(
  items: Iterable<Item>,
  convert: (item: Item) => Result,
): Pausing<Result[]> {
  const results: Result[] = []
  yield* visitAll(items, (item) => results.push(convert(item)))
  return results
}

export function collect<Item>(items: Iterable<Item>): Pausing<Item[]> {
  return mapAll(items, (item) => item)
}

export function withoutPauses<Result>(work: Pausing<Result>): Result {
  for (;;) {
    const next = work.next()
    if (next.done === true) return next.value
  }
}
