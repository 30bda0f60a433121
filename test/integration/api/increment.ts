import type { Increment } from 'holdfast'

/** As `increment()` of another copy of the library, because cases import only types from `holdfast`. */
export function increment(by: number | bigint): Increment {
  return { [Symbol.for('holdfast.increment')]: true, by } as unknown as Increment
}
