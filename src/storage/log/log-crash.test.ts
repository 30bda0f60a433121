/** Randomized WAL schedules. The invariants are in sim/log/log-schedule.ts. */
import { test } from 'node:test'
import { LOG_SCHEDULES, type LogSchedule, runLogSchedule } from '../../../sim/log/log-schedule.ts'

/** `LOG_SEEDS=20 node --test …` runs twenty times as many seeds. */
const SEEDS_FACTOR = Number(process.env['LOG_SEEDS'] ?? 1)

async function runSchedules(seeds: number, schedule: LogSchedule): Promise<void> {
  for (let seed = 0; seed < seeds * SEEDS_FACTOR; seed++) await runLogSchedule(seed, schedule)
}

test('crashes during appends keep every acknowledged record and add no others', () =>
  runSchedules(60, LOG_SCHEDULES.appending))

test('crashes during rotation and garbage collection', () => runSchedules(50, LOG_SCHEDULES.rotating))

test('failing writes, syncs and directory operations, with reopens and crashes', () =>
  runSchedules(80, LOG_SCHEDULES.failing))

test('frequent disk failures', () => runSchedules(40, LOG_SCHEDULES.failingOften))

test('crashes while segments grow', () => runSchedules(40, LOG_SCHEDULES.growing))

test('disk failures while segments grow', () => runSchedules(40, LOG_SCHEDULES.growingAndFailing))
