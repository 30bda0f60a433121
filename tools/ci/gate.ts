/**
 * The gate: everything that `.ci/run` checks for every change. The other tests run before a release, or nightly.
 *
 * The gate is a list, so that it cannot grow unnoticed. It holds the checks that have found faults. Each entry has the seconds that
 * it took in a run of the whole gate on two cores, and gate.test.ts fails if their sum exceeds the budget. To add an entry, take its
 * time from the output of `.ci/run`. If it does not fit, remove one that has found less.
 */

/**
 * Up to four entries share the two cores, so the gate takes about 40% of the listed sum. This budget is 16 minutes on the host that
 * measured the entries, which leaves about 30 minutes for a host of half that speed.
 */
export const GATE_BUDGET_SECONDS = 2_400

/**
 * The jobs of the suite `core`: static checks by name, and test files by path. A glob selects only unit tests, which then share
 * one process. A process test or a sweep must be listed by its own path.
 */
export const CORE_JOBS: Readonly<Record<string, number>> = {
  format: 14,
  lint: 177,
  'browser types': 1,
  layers: 96,
  tidy: 42,
  'dead code': 18,
  // The tools, and whether the generated pages are current.
  '{tools,bench}/**/*.test.ts': 121,
  'test/integration/manual/site-sidebar.test.ts': 1,
  // A mutant whose source text has changed would otherwise fail hours into a release.
  'sim/mutants/*.test.ts': 14,

  // Random calls, compared with a model.
  'test/integration/library/procedure-model.test.ts': 53,
  'test/integration/tables/integrity-model.test.ts': 46,
  'test/integration/tables/relation-model.test.ts': 18,
  'test/integration/tables/row-model.test.ts': 36,
  'test/integration/tables/sharded-model.test.ts': 37,

  // Full disks.
  'sim/seeds/full-disk-seed.test.ts': 71,
  'test/integration/storage/disk-faults.test.ts': 7,
  'test/integration/storage/full-disk.test.ts': 284,
  'test/integration/storage/start-retries.test.ts': 4,
  'test/integration/storage/storage-recovery.test.ts': 45,

  // The data of the oldest and the newest release.
  'test/integration/backups/release-ends.test.ts': 201,

  // Reads that bypass the node's thread, which the simulator does not have.
  'test/integration/library/direct-history.test.ts': 27,
}

/** The suites of suites.ts, by name. */
export const GATE_SUITES: Readonly<Record<string, number>> = {
  quick: 118,
  workflows: 1,
  seeds: 502,
  soak: 34,
  call_cost: 170,
  nemesis: 55,
  core: Object.values(CORE_JOBS).reduce((sum, seconds) => sum + seconds, 0),
  small_nodes: 71,
}
