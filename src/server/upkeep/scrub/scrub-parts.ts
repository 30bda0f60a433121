/** The parts of a node's storage that are scrubbed, and how corruption in each is handled. */
import { storageError } from '../../../base/errors/errors.ts'
import type { Disk } from '../../../env/disk.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import type { GroupHost } from '../../../replica/host/group-host.ts'
import { scrubLog } from '../../../replica/repair/scrub-log.ts'
import { type Identity, repairIdentity } from '../../../storage/identity.ts'
import type { Pace, SharedLog } from '../../../storage/log/shared-log.ts'
import type { ScrubFinding } from './scrub-status.ts'

export type FoundCorruption = Pick<ScrubFinding, 'what' | 'fate'>

export type ScrubPart = {
  readonly name: string
  /** Rejects with the reason if the part cannot be read at present. */
  readonly check: (pace: Pace) => Promise<readonly FoundCorruption[]>
}

export type ScrubSources = {
  readonly disk: Disk
  readonly log: SharedLog
  readonly host: GroupHost
  readonly identity: Identity
}

export function scrubParts({ disk, log, host, identity }: ScrubSources): readonly ScrubPart[] {
  return [
    { name: 'identity', check: () => checkIdentity(disk, identity) },
    { name: 'log', check: (pace) => checkLog(log, host, pace) },
    ...[...host.groups.keys()].map((id) => ({
      name: `engine ${id}`,
      // Look the replica up at check time, because a restarted one has a different engine.
      check: async (pace: Pace) => {
        const replica = host.groups.get(id)
        // The group was removed meanwhile.
        return replica === undefined ? [] : checkEngine(replica, pace)
      },
    })),
  ]
}

async function checkIdentity(disk: Disk, identity: Identity): Promise<readonly FoundCorruption[]> {
  const what = await repairIdentity(disk, identity)
  return what === null ? [] : [{ what, fate: 'repaired' }]
}

async function checkLog(log: SharedLog, host: GroupHost, pace: Pace): Promise<readonly FoundCorruption[]> {
  if (log.status.kind === 'failed') throw log.status.error
  const { corrupt, waiting } = await scrubLog(log, host.groups, pace)
  const fate = waiting.length === 0 ? 'repaired' : 'replacing'
  return corrupt.map(({ path, offset, detail }) => ({ what: `${path} at ${offset}: ${detail}`, fate }))
}

/** By the time this returns, corruption has been reported to the replica, which rebuilds from the leader. */
async function checkEngine(replica: AnyGroup, pace: Pace): Promise<readonly FoundCorruption[]> {
  const { health } = replica
  if (health.kind === 'unfit') throw health.fault.error
  if (health.kind !== 'healthy') {
    throw storageError('groupUnavailable', {
      message: `the replica of group ${replica.id} is not in use: ${health.reason}`,
      hint: 'See holdfast status.',
    })
  }
  let reached = 0
  const { repaired, fault } = await replica.verifyEngine(({ bytesChecked }) => {
    const bytes = bytesChecked - reached
    reached = bytesChecked
    return pace(bytes)
  })
  const found: FoundCorruption[] = repaired.map((what) => ({ what, fate: 'repaired' }))
  if (fault !== null) {
    found.push({ what: fault.message, fate: replica.isSoleVoter ? 'only-copy' : 'replacing' })
  }
  return found
}
