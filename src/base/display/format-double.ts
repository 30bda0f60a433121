/** Prints a double as Redis 7.2 does. */

/** Redis prints whole numbers up to this magnitude without an exponent. */
const PLAIN_INTEGER_MAX = 2 ** 62

/** The shortest digits that identify the number. */
export function formatDouble(value: number): string {
  if (value === 0) return Object.is(value, -0) ? '-0' : '0'
  if (Number.isSafeInteger(value)) return String(value)
  if (!Number.isFinite(value)) return value > 0 ? 'inf' : '-inf'
  if (Number.isInteger(value) && Math.abs(value) <= PLAIN_INTEGER_MAX) return BigInt(value).toString()
  const scientific = Math.abs(value).toExponential()
  const [mantissa, exponentText] = scientific.split('e') as [string, string]
  const digits = mantissa.replace('.', '')
  const exponent = Number(exponentText)
  const scale = exponent - digits.length + 1
  const sign = value < 0 ? '-' : ''
  if (scale >= 0) return sign + (scale < 8 ? digits + '0'.repeat(scale) : scientific)
  if (scale <= -7 && Math.abs(exponent) >= 4) return sign + scientific
  if (exponent < 0) return `${sign}0.${'0'.repeat(-exponent - 1)}${digits}`
  return `${sign}${digits.slice(0, exponent + 1)}.${digits.slice(exponent + 1)}`
}
