import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createMemoryEngineStore } from '../../../sim/disk/memory-engine.ts'
import { createSimClock } from '../../../sim/world/clock.ts'
import { driveUntilSettled } from '../../../sim/world/drive.ts'
import { createScheduler } from '../../../sim/world/scheduler.ts'
import { makeGroupId } from '../../base/ids.ts'
import { type Entry, EntryKind, makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import type { Machine } from '../../base/machine.ts'
import type { KvCommand } from '../../state/keys/command.ts'
import { createKvMachine } from '../../state/keys/machine.ts'
import { DEFAULT_GROUP_OPTIONS } from '../common/group-options.ts'
import { loadGroup } from '../lifecycle/restore-group.ts'
import { encodePayload } from '../log/entry-payload.ts'
import { WholeState } from '../state/whole-state.ts'
import { LogReplay } from './log-replay.ts'

const machine = createKvMachine()

function increments(count: number): Entry {
  const commands = Array<KvCommand>(count).fill({ kind: 'client', args: ['incr', 'n'], session: null })
  const payload = encodePayload(machine, { kind: 'commands', timeMs: 1_000, seed: 7, commands, marks: [] })
  return { index: makeLogIndex(1), term: makeTerm(1), kind: EntryKind.command, payload }
}

test('replay resumes inside the entry at which a backup ended, and compares digests', async () => {
  const scheduler = createScheduler()
  const engines = createMemoryEngineStore()
  const target = async (name: string) => ({
    group: makeGroupId(1),
    engine: await engines.open(name),
    machine: machine as Machine<unknown, unknown>,
    clock: createSimClock(scheduler),
    limits: DEFAULT_GROUP_OPTIONS.store,
  })
  const replayed = async (name: string, count: number): Promise<LogReplay> => {
    const replay = await LogReplay.open(await target(name))
    await replay.apply([increments(count)], [])
    return replay
  }
  await driveUntilSettled(scheduler, async () => {
    const digests = [{ index: 1, digest: (await replayed('whole', 5)).store.digest() }]
    const part = await WholeState.freeze((await replayed('part', 2)).store)
    const resume = async (name: string, commandsAhead: number): Promise<void> => {
      const restored = await target(name)
      const applied = {
        ...part.applied,
        position: { index: makeLogIndex(0), term: makeTerm(0) },
        commandsAhead,
      }
      await loadGroup(restored.engine, {
        applied,
        partitionOf: (key) => machine.partitionOf(key),
        batches: part.pages(),
      })
      await (await LogReplay.open(restored)).apply([increments(5)], digests)
    }
    await resume('resumed', 2)
    await assert.rejects(resume('repeated', 0), { name: 'backupDamaged', message: /differs from the state/ })
  })
})
