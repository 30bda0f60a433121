/** One fault of the nemesis under its numbered writers alone, for tests. It has none of a round's bounds on recovery time. */
import { createSimRandom } from '../../../sim/world/random.ts'
import type { Fault } from './faults/fault.ts'
import { writerOptionsFor } from './faults/leader-faults.ts'
import type { NemesisWorld } from './nemesis-world.ts'
import { PauseMeter } from './pause-meter.ts'

/** On a slow host, the writers continue until there are more than this many acknowledged writes to check. */
const WRITES_MIN = 100

/** Returns the findings. Runs on the same cluster need different seeds, which name their keys. */
export async function repeatFault(
  world: NemesisWorld,
  fault: Fault,
  count: number,
  seed: number,
): Promise<readonly string[]> {
  const random = createSimRandom(seed)
  const writers = new PauseMeter(world.cluster.endpoints, seed, writerOptionsFor([fault]))
  try {
    for (let round = 0; round < count; round++) {
      writers.start()
      await fault.run(world, random, 0, writers)
    }
    writers.start()
    do await writers.untilAllWrite()
    while (writers.acknowledged <= WRITES_MIN)
  } finally {
    await writers.stopClients()
  }
  return [...(await writers.verify()), ...world.findings.splice(0)]
}
