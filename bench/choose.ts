/** Parses a comma-separated list on the command line. */

/** Returns the choices in the order of `all`, and throws for an unknown one. */
export function choose<const Choice extends string>(
  what: string,
  text: string,
  all: readonly Choice[],
): readonly Choice[] {
  const words = text.split(',')
  const unknown = words.find((word) => !all.some((each) => each === word))
  if (unknown !== undefined) throw new Error(`${what} ${unknown}: choose from ${all.join(', ')}`)
  return all.filter((each) => words.includes(each))
}
