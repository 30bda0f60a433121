/**
 * The runtime accepts some abbreviations as time zones, with surprising meanings: BST is Bangladesh, and EST has no daylight
 * saving time. A program may rely on that, so a handle accepts them too, and warns.
 */
import { isTimeZone } from '../collections/filter/time/time-zone.ts'
import type { HandlePolicy } from './handle-policy.ts'

export function warnOfAbbreviation(policy: HandlePolicy, timeZone: unknown): void {
  if (typeof timeZone !== 'string' || !/^(?!GMT|UCT)[a-z]{2}T$/i.test(timeZone) || !isTimeZone(timeZone))
    return
  const meaning = new Intl.DateTimeFormat('en-US', { timeZone }).resolvedOptions().timeZone
  policy.warnOnce(`the time zone '${timeZone}' is an abbreviation, and is read as ${meaning}`, {
    hint: "Use an IANA name, such as 'Europe/London'.",
  })
}
