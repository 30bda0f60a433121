/**
 * The random simulations, cheapest first. Each takes a seed and throws when an invariant is violated.
 * Consensus bugs show soonest in isolation: thousands of small Raft groups cost as much as a few whole
 * clusters, whose transports and nodes also mask some of those bugs.
 */

import { runAvailability } from './availability/run-availability.ts'
import { runCuts } from './backup/run-cuts.ts'
import { runCommits } from './commits/run-commits.ts'
import { runInterference } from './library/run-interference.ts'
import { runLibrary } from './library/run-library.ts'
import { runLogCorruption } from './log/log-corruption.ts'
import { runLogSeed } from './log/log-schedule.ts'
import { runLogScrub } from './log/log-scrub.ts'
import { runMoves } from './moves/run-moves.ts'
import { runQuorumLoss } from './quorum-loss/run-quorum-loss.ts'
import { drawSchemaLoss, runSchemaLoss } from './quorum-loss/run-schema-loss.ts'
import { runRaftCluster } from './raft/raft-cluster.ts'
import { copyKindsOf, runRecovery, SCENARIO_NAMES, type ScenarioName } from './recovery/run-recovery.ts'
import { runSeed } from './seeds/run-seed.ts'
import { runReplacementSeed } from './snapshots/run-replacement.ts'
import { runSnapshotSeed } from './snapshots/run-snapshots.ts'

export const SIMULATION_NAMES = [
  'raft',
  'log',
  'rot',
  'scrub',
  'moves',
  'snapshots',
  'replacements',
  'commits',
  'cuts',
  'interference',
  'availability',
  'ingestion',
  'migrations',
  'buckets',
  'rows',
  'fields',
  'upserts',
  'integrity',
  'transactions',
  'library',
  'recovery',
  'quorum-loss',
  'cluster',
] as const
export type SimulationName = (typeof SIMULATION_NAMES)[number]

/** Features that only some seeds enable: see `PlanLimits`. */
export const EXTRAS = [
  'balancing',
  'collections',
  'upgrades',
  'leaps',
  'losses',
  'hosts',
  'wipes',
  'users',
  'tenants',
  'documents',
  'archive',
  'library',
] as const
export type Extra = (typeof EXTRAS)[number]

const RAFT_STEPS = 4_000
/** The number of successive corruptions of one WAL. */
const SCRUBS = 20

/** Runs one seed, and throws on a violation. Only the given `Extra` is forced on in a cluster. */
export async function runSimulation(name: SimulationName, seed: number, extra?: Extra): Promise<void> {
  switch (name) {
    case 'raft':
      runRaftCluster(seed, RAFT_STEPS)
      return
    case 'log':
      return runLogSeed(seed)
    case 'rot':
      return runLogCorruption(seed)
    case 'scrub':
      await runLogScrub(seed, SCRUBS)
      return
    case 'moves':
      await runMoves(seed)
      return
    case 'snapshots':
      return runSnapshotSeed(seed)
    case 'replacements':
      return runReplacementSeed(seed)
    case 'commits':
      await runCommits(seed)
      return
    case 'cuts':
      await runCuts(seed)
      return
    case 'interference':
      return runInterference(seed)
    case 'availability':
      return runAvailability(seed)
    case 'ingestion':
    case 'migrations':
    case 'buckets':
    case 'rows':
    case 'fields':
    case 'upserts':
    case 'integrity':
    case 'transactions':
      await runLibrary(seed, name)
      return
    case 'library':
      await runLibrary(seed)
      return
    case 'recovery': {
      const scenario = SCENARIO_NAMES[seed % SCENARIO_NAMES.length] as ScenarioName
      for (const kind of copyKindsOf(scenario)) await runRecovery(scenario, kind, seed)
      return
    }
    case 'quorum-loss':
      await runQuorumLoss(seed)
      await runSchemaLoss(drawSchemaLoss(seed))
      return
    case 'cluster':
      await runSeed(seed, {
        collections: extra === 'collections',
        upgrades: extra === 'upgrades',
        leaps: extra === 'leaps',
        losses: extra === 'losses',
        hosts: extra === 'hosts',
        wipes: extra === 'wipes',
        users: extra === 'users',
        tenants: extra === 'tenants',
        documents: extra === 'documents',
        library: extra === 'library',
      })
  }
}
