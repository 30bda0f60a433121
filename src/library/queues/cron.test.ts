import assert from 'node:assert/strict'
import { test } from 'node:test'
import { nextTickMs } from './cron.ts'

// In 2027, New York skips 02:00 to 03:00 on 14 March (07:00 UTC), and repeats 01:00 to 02:00 on 7 November (06:00 UTC).
const CASES = [
  ['a skipped time fires when the clocks change', '30 2 * * *', '03-13T07:30 03-14T07:00 03-15T06:30'],
  ['an interval continues through a skipped hour', '*/30 * * * *', '03-14T06:30 03-14T07:00 03-14T07:30'],
  ['a repeated time fires once', '30 1 * * *', '11-06T05:30 11-07T05:30 11-08T06:30'],
  ['a tick that fires late, in the repeated hour, is not repeated', '30 1 * * *', '11-07T06:10 11-08T06:30'],
  ['an interval continues through a repeated hour', '0 * * * *', '11-07T05:00 11-07T06:00 11-07T07:00'],
  ['a skipped time in a list fires', '30 2,14 * * *', '03-13T19:30 03-14T07:00 03-14T18:30'],
  ['a repeated time in a range fires once', '30 0-2 * * *', '11-07T04:30 11-07T05:30 11-07T07:30'],
] as const

for (const [name, cron, utcTimes] of CASES)
  test(`daylight saving: ${name}`, async () => {
    const times = utcTimes.split(' ').map((time) => Date.parse(`2027-${time}Z`))
    const next = times.slice(0, -1).map((timeMs) => nextTickMs(cron, 'America/New_York', timeMs))
    assert.deepEqual(await Promise.all(next), times.slice(1))
  })
