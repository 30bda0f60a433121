/** Predicates for the structure of parsed JSON that comes from outside the process. Unknown members are allowed. */

export type Shape = (value: unknown) => boolean

export const isString = (value: unknown): value is string => typeof value === 'string'
export const isBoolean = (value: unknown): value is boolean => typeof value === 'boolean'
export const isCount = (value: unknown): value is number =>
  Number.isSafeInteger(value) && (value as number) >= 0

export function integerBetween(min: number, max: number): Shape {
  return (value) => isCount(value) && value >= min && value <= max
}

export function matching(pattern: RegExp): Shape {
  return (value) => isString(value) && pattern.test(value)
}

export function oneOf(values: readonly unknown[]): Shape {
  return (value) => values.includes(value)
}

export function nullable(shape: Shape): Shape {
  return (value) => value === null || shape(value)
}

export function optional(shape: Shape): Shape {
  return (value) => value === undefined || shape(value)
}

export function listOf(item: Shape): Shape {
  return (value) => Array.isArray(value) && value.every((one) => item(one))
}

export function tupleOf(...items: readonly Shape[]): Shape {
  return (value) =>
    Array.isArray(value) && value.length === items.length && items.every((item, at) => item(value[at]))
}

export function recordOf(member: Shape): Shape {
  return (value) => isObject(value) && Object.values(value).every((one) => member(one))
}

export function objectWith(members: Readonly<Record<string, Shape>>): Shape {
  return (value) => isObject(value) && findInvalidMember(value, members) === null
}

/** The name of the first member that does not have its shape, or null. */
export function findInvalidMember(value: object, members: Readonly<Record<string, Shape>>): string | null {
  const invalid = Object.entries(members).find(
    ([name, shape]) => !shape((value as Record<string, unknown>)[name]),
  )
  return invalid?.[0] ?? null
}

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (!isObject(value)) return false
  // The tag also accepts instances of classes and objects of other realms, but takes several times as long.
  return (
    Object.getPrototypeOf(value) === Object.prototype ||
    Object.prototype.toString.call(value) === '[object Object]'
  )
}
