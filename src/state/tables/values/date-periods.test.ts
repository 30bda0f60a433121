import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Period, periodKeys, periodStart } from './date-periods.ts'
import { narrow } from './exact-json.ts'
import { formatTimestamp, parseTimestamp } from './timestamps.ts'

/** Each line has a zone, a unit, an instant and the start of its period. */
const CASES = {
  'a repeated hour is two periods of one day': `
    Europe/Berlin hour 2026-10-25T00:59:59.999999Z 2026-10-25T02:00:00+02:00
    Europe/Berlin hour 2026-10-25T01:00Z 2026-10-25T02:00:00+01:00
    Europe/Berlin day 2026-10-25T22:59Z 2026-10-25T00:00:00+02:00`,
  'hours follow an offset of 30 or 45 minutes': `
    Asia/Kolkata hour 2026-01-01T00:29Z 2026-01-01T05:00:00+05:30
    Asia/Kathmandu hour 2026-01-01T00:15Z 2026-01-01T06:00:00+05:45
    Australia/Lord_Howe hour 2026-04-04T15:45Z 2026-04-05T02:00:00+10:30`,
  'a day starts at its first instant if midnight is skipped or repeated': `
    America/Sao_Paulo day 2018-11-04T02:59:59Z 2018-11-03T00:00:00-03:00
    America/Sao_Paulo day 2018-11-04T03:00Z 2018-11-04T01:00:00-02:00
    America/Sao_Paulo day 2019-02-17T02:00Z 2019-02-16T00:00:00-02:00
    America/Havana day 2023-11-05T05:30Z 2023-11-05T00:00:00-04:00
    Pacific/Apia day 2011-12-30T10:00Z 2011-12-31T00:00:00+14:00`,
  'a week starts on Monday': `
    UTC week 2027-01-03T23:59Z 2026-12-28T00:00:00Z
    Asia/Tokyo week 2027-01-03T15:00Z 2027-01-04T00:00:00+09:00`,
  'the last microsecond of a period belongs to it in any year': `
    UTC year 1969-12-31T23:59:59.999999Z 1969-01-01T00:00:00Z
    UTC year 0050-12-31T23:59:59.999999Z 0050-01-01T00:00:00Z
    UTC month 2250-12-31T23:59:59.999999Z 2250-12-01T00:00:00Z
    UTC month 9999-12-31T23:59:59.999999Z 9999-12-01T00:00:00Z`,
  'a period can start outside the range of dates': `
    America/Los_Angeles year 0001-01-01T00:00Z 0000-01-01T07:52:58Z
    Asia/Tokyo year 9999-12-31T23:59Z 9999-12-31T15:00:00Z`,
}

for (const [title, lines] of Object.entries(CASES))
  test(title, () => {
    for (const line of lines.trim().split(/\n */)) {
      const [zone, unit, instant, start] = line.split(' ') as [string, Period['unit'], string, string]
      const key = periodKeys({ unit, zone })(narrow(parseTimestamp(instant) ?? assert.fail(line)))
      assert.equal(formatTimestamp(periodStart({ unit, zone }, key), zone), start, line)
    }
  })
