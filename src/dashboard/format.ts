/** Formats numbers for display. A missing value is a dash. */

export const MISSING = '–'

const INTEGER = new Intl.NumberFormat('en', { maximumFractionDigits: 0 })
const THREE_DIGITS = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 })
const COMPACT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 })
const SIZE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']

export type Formatter = (value: number | null | undefined) => string

function orMissing(format: (value: number) => string): Formatter {
  return (value) => (value === null || value === undefined ? MISSING : format(value))
}

export const formatCount = orMissing((value) => INTEGER.format(value))

export const formatCompact = orMissing((value) => COMPACT.format(value))

export const formatBytes = orMissing((bytes) => {
  const power = bytes < 1 ? 0 : Math.floor(Math.log2(bytes) / 10)
  return `${THREE_DIGITS.format(bytes / 1_024 ** power)} ${SIZE_UNITS[power]}`
})

export const formatLatency = orMissing((ms) =>
  ms >= 1_000
    ? `${THREE_DIGITS.format(ms / 1_000)} s`
    : `${THREE_DIGITS.format(Math.round(ms * 100) / 100)} ms`,
)

export const formatDuration = orMissing((ms) => {
  const seconds = Math.floor(ms / 1_000)
  const minutes = Math.floor(seconds / 60)
  const hours = Math.floor(minutes / 60)
  if (hours >= 24) return `${Math.floor(hours / 24)} d ${hours % 24} h`
  if (hours > 0) return `${hours} h ${minutes % 60} min`
  return minutes > 0 ? `${minutes} min` : `${seconds} s`
})

export const formatClock = orMissing((ms) => new Date(ms).toLocaleTimeString(undefined, { hourCycle: 'h23' }))

/** In the browser's time zone, which it names. */
export const formatTime = orMissing((ms) =>
  new Date(ms).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'long', hourCycle: 'h23' }),
)
