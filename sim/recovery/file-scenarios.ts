/** The scenarios of the recovery simulation with faults that only a file copy has. */
import assert from 'node:assert/strict'
import { keepNearlyFull } from './disk-states.ts'
import { beginCopy, type RecoveryScenario } from './recovery-scenarios.ts'
import { DATA_BYTES, FILES_BEGUN, type RecoveryWorld } from './recovery-world.ts'

const FALLBACK = 'cannot copy files; sending records instead'

export const FILE_SCENARIOS = {
  filesWithoutSpaceToPin,
  filesWithFillingSender,
  filesWithCorruptSender,
} satisfies Record<string, RecoveryScenario>

/** A quarter of the data is less than one group's checkpoint, and enough for the writes during a copy of records. */
async function filesWithoutSpaceToPin(world: RecoveryWorld): Promise<void> {
  for (const node of world.members) keepNearlyFull(world, node, DATA_BYTES / 4)
  await world.cluster.run(2_000)
  const recovery = await beginCopy(world, 'deadNode')
  await world.expectCopy(recovery)
  assert(world.hasLogged(recovery, FALLBACK) && !world.hasLogged(recovery, FILES_BEGUN))
}

/** The sender gives up its checkpoint while its disk still takes writes. */
async function filesWithFillingSender(world: RecoveryWorld): Promise<void> {
  const recovery = await beginCopy(world)
  await world.receive(recovery, DATA_BYTES * (0.4 + 0.2 * world.random.next()))
  keepNearlyFull(world, recovery.traffic.mainSenderTo(recovery.receiver), DATA_BYTES / 4)
  await world.expectCopy(recovery)
  assert(world.hasLogged(recovery, FALLBACK) && !world.hasLogged(recovery, 'received the files of a replica'))
}

/** The receiver rejects the first changed file. The sender then finds the corruption, and the third replica completes the copy. */
async function filesWithCorruptSender(world: RecoveryWorld): Promise<void> {
  const recovery = await beginCopy(world, 'liveNode')
  await world.receive(recovery, DATA_BYTES * (0.4 + 0.2 * world.random.next()))
  const sender = recovery.traffic.mainSenderTo(recovery.receiver)
  world.note(`the engines of ${sender.host} are corrupt`)
  sender.corruptEngines(0.2)
  await world.expectCopy(recovery)
  assert(world.hasLogged(recovery, 'receiving the files of a replica failed'))
  if (world.members.includes(sender))
    await world.waitUntil('the repair has ended', () => !sender.hasCorruptEngines)
}
