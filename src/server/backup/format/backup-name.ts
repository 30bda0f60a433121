/** Backup names: a UTC timestamp, so that names sort by time, and a random suffix that keeps them unique. */
import { type Random, randomHex } from '../../../env/random.ts'

const NAME = /^(\d{4})(\d{2})(\d{2})T(\d{2})(\d{2})(\d{2})[.](\d{3})Z-[0-9a-f]{8}$/
const DAY_MS = 86_400_000
/** Days from 0000-03-01 to 1970-01-01. Years are counted from March, so that the leap day comes last. */
const DAYS_TO_1970 = 719_468
const DAYS_OF_400_YEARS = 146_097

export function makeBackupName(madeMs: number, random: Random): string {
  const { year, month, day } = dateOf(Math.floor(madeMs / DAY_MS))
  const seconds = Math.floor((madeMs % DAY_MS) / 1_000)
  const time = [Math.floor(seconds / 3_600), Math.floor(seconds / 60) % 60, seconds % 60].map(two).join('')
  return `${String(year).padStart(4, '0')}${two(month)}${two(day)}T${time}.${String(madeMs % 1_000).padStart(3, '0')}Z-${randomHex(random, 4)}`
}

export function isBackupName(text: string): boolean {
  return NAME.test(text)
}

/** Parses the time from the name, for a backup whose manifest is unreadable. */
export function timeOfName(name: string): number {
  const [, year = 0, month = 0, day = 0, hours = 0, minutes = 0, seconds = 0, milliseconds = 0] = (
    NAME.exec(name) ?? []
  ).map(Number)
  const inDay = (hours * 3_600 + minutes * 60 + seconds) * 1_000 + milliseconds
  return daysOf(year, month, day) * DAY_MS + inDay
}

export function makeRunId(random: Random): string {
  return randomHex(random, 12)
}

function two(value: number): string {
  return String(value).padStart(2, '0')
}

function daysOf(year: number, month: number, day: number): number {
  const marchYear = month <= 2 ? year - 1 : year
  const inYear = Math.floor((153 * ((month + 9) % 12) + 2) / 5) + day - 1
  const leaps = Math.floor(marchYear / 4) - Math.floor(marchYear / 100) + Math.floor(marchYear / 400)
  return marchYear * 365 + leaps + inYear - DAYS_TO_1970
}

function dateOf(days: number): { readonly year: number; readonly month: number; readonly day: number } {
  const since = days + DAYS_TO_1970
  // The estimate is at most one year too high, in which case March 1 of that year is after `days`.
  let marchYear = Math.floor((since * 400) / DAYS_OF_400_YEARS) + 1
  while (daysOf(marchYear, 3, 1) > days) marchYear -= 1
  const inYear = days - daysOf(marchYear, 3, 1)
  const fromMarch = Math.floor((5 * inYear + 2) / 153)
  const month = ((fromMarch + 2) % 12) + 1
  return {
    year: month <= 2 ? marchYear + 1 : marchYear,
    month,
    day: inYear - Math.floor((153 * fromMarch + 2) / 5) + 1,
  }
}
