/** The only source of randomness. The simulator gives every node a generator derived from the run's seed. */
export interface Random {
  /** Uniform in [0, 1), as `Math.random`. */
  next(): number
  /** Uniform unsigned 32-bit integer. */
  u32(): number
}

/** A random identifier of `bytes` bytes, in hexadecimal. */
export function randomHex(random: Random, bytes: number): string {
  let digits = ''
  while (digits.length < bytes * 2) digits += random.u32().toString(16).padStart(8, '0')
  return digits.slice(0, bytes * 2)
}
