/**
 * Injects every fault that this host supports into real processes under client load, and verifies the results with the
 * simulator's checkers.
 *
 *   node test/faults/nemesis/nemesis.ts [--minutes 3 | --rounds N] [--seed 1] [--nodes 3] [--faults kill,disk,...]
 *        [--together 0.3] [--no-sync] [--sync-delay MS] [--client plain|ioredis] [--json] [--verbose]
 *
 * `--faults` takes names of faults and of families (process, network, disk, leader); the default is all of the first three that this host
 * supports. Network faults and full disks need root (namespaces), and all faults need Linux and gcc.
 *
 * Exits with 1 if a reply was wrong, an acknowledged write was lost or applied twice, or a node exited unexpectedly or
 * did not recover. The run then keeps the evidence and prints its path.
 */
import assert from 'node:assert/strict'
import { existsSync, readdirSync, rmdirSync } from 'node:fs'
import { mkdtemp, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { createSimRandom, type SimRandom } from '../../../sim/world/random.ts'
import { numberOption } from '../../../tools/number-option.ts'
import { compareStopped } from './compare-stopped.ts'
import { DISK_FAULTS } from './faults/disk-faults.ts'
import type { Fault } from './faults/fault.ts'
import { LEADER_FAULTS, writerOptionsFor } from './faults/leader-faults.ts'
import { NETWORK_FAULTS } from './faults/network-faults.ts'
import { PROCESS_FAULTS } from './faults/process-faults.ts'
import { HANG_TIMEOUT_MS } from './hang-timeout.ts'
import { connectIoredis } from './ioredis-connection.ts'
import { LibraryWriter } from './library-writer.ts'
import { NemesisReport } from './nemesis-report.ts'
import { runRound } from './nemesis-round.ts'
import { createWorld, type NemesisWorld } from './nemesis-world.ts'
import { namespacesMissing, rerunInNamespaces } from './network/private-namespaces.ts'
import { PauseMeter } from './pause-meter.ts'
import { powerLossUnavailable } from './power-loss/build-shim.ts'
import { connectResp } from './resp-connection.ts'

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '3' },
    rounds: { type: 'string' },
    seed: { type: 'string', default: '1' },
    nodes: { type: 'string', default: '3' },
    faults: { type: 'string', default: '' },
    together: { type: 'string', default: '0.3' },
    'no-sync': { type: 'boolean', default: false },
    'sync-delay': { type: 'string', default: '0' },
    client: { type: 'string', default: 'plain' },
    json: { type: 'boolean', default: false },
    verbose: { type: 'boolean', default: false },
    /** Set when the run is already in its own namespaces. */
    inside: { type: 'boolean', default: false },
  },
})
const minutes = numberOption('--minutes', values.minutes)
const rounds = values.rounds === undefined ? null : numberOption('--rounds', values.rounds)
const syncDelayMs = numberOption('--sync-delay', values['sync-delay'])
const connect =
  { plain: connectResp, ioredis: connectIoredis }[values.client] ??
  assert.fail('--client is plain or ioredis')
const seed = numberOption('--seed', values.seed)
const nodes = numberOption('--nodes', values.nodes)
const together = numberOption('--together', values.together)

const ALL_FAULTS = [...PROCESS_FAULTS, ...NETWORK_FAULTS, ...DISK_FAULTS, ...LEADER_FAULTS]
const FAULT_MS_MIN = 300
const FAULT_MS_MAX = 5_000
/** Without syncs, a power cut may leave the cluster unable to recover. That run is meant to fail, so it gives up sooner. */
const hangTimeoutMs = values['no-sync'] ? 15_000 : HANG_TIMEOUT_MS

function chooseFaults(usesNamespaces: boolean): readonly Fault[] {
  const names = values.faults.split(',').filter((name) => name !== '')
  for (const name of names) {
    if (!ALL_FAULTS.some((fault) => fault.name === name || fault.family === name))
      throw new Error(
        `unknown fault or family ${name}; the faults are ${ALL_FAULTS.map((fault) => fault.name).join(', ')}`,
      )
  }
  const isSelected = ({ name, family }: Fault): boolean =>
    (names.length === 0 && family !== 'leader') || names.includes(name) || names.includes(family)
  return ALL_FAULTS.filter((fault) => isSelected(fault) && (usesNamespaces || !fault.needsNamespaces))
}

/** Yields every fault once per cycle, in shuffled order, and sometimes paired with a fault of another family. */
function* schedule(faults: readonly Fault[], random: SimRandom): Generator<readonly Fault[]> {
  for (;;) {
    for (const fault of random.shuffle([...faults])) {
      const others = faults.filter(({ family }) => family !== fault.family && family !== 'leader')
      const isSingleFault = fault.family === 'leader' || others.length === 0 || !random.chance(together)
      yield isSingleFault ? [fault] : [fault, random.pick(others)]
    }
  }
}

async function injectFaults(
  world: NemesisWorld,
  report: NemesisReport,
  faults: readonly Fault[],
): Promise<void> {
  const random = createSimRandom(seed)
  const library = await LibraryWriter.start(world.cluster.endpoints)
  const pauses = new PauseMeter(world.cluster.endpoints, seed, { ...writerOptionsFor(faults), connect })
  const endMs = performance.now() + minutes * 60_000
  report.memory(world.memory())
  let round = 0
  try {
    for (const chosen of schedule(faults, random.fork('schedule'))) {
      round += 1
      const roundRandom = random.fork(`round-${round}`)
      const durationMs = roundRandom.between(FAULT_MS_MIN, FAULT_MS_MAX)
      const result = await runRound(world, {
        round,
        faults: chosen,
        durationMs,
        random: roundRandom,
        pauses,
        hangTimeoutMs,
      })
      report.add(result)
      report.memory(world.memory())
      if (values.verbose) console.error(report.line(result))
      if (result.findings.length > 0) await report.saveEvidence(result, world)
      if (!result.hasRecovered) break
      if (rounds === null ? performance.now() > endMs : round >= rounds) break
    }
  } finally {
    await pauses.stopClients()
    report.finding(...(await library.finish()))
  }
  report.numbered(pauses.acknowledged, pauses.unknown, await pauses.verify())
}

/** Stops all nodes cleanly and compares their replicas. */
async function verify(world: NemesisWorld, report: NemesisReport): Promise<void> {
  await Promise.all(world.cluster.nodes.filter((node) => node.isRunning).map((node) => world.terminate(node)))
  report.finding(...world.findings)
  report.finding(...(await compareStopped(world.cluster.nodes)))
}

async function main(): Promise<number> {
  const missing = await powerLossUnavailable()
  if (missing !== null) throw new Error(missing)
  const faults = chooseFaults(values.inside)
  if (faults.length === 0) throw new Error('this host supports none of the selected faults')
  const evidence = await mkdtemp(join(tmpdir(), 'holdfast-nemesis-evidence-'))
  process.once('exit', () => {
    // Remove the evidence directory if it is empty, as it is after an interrupted run.
    if (existsSync(evidence) && readdirSync(evidence).length === 0) rmdirSync(evidence)
  })
  const report = new NemesisReport({ seed, faults, evidence })
  // If the setup fails, exit explicitly, so that a child process that is still running does not keep this process alive.
  const world = await createWorld({
    nodes,
    seed,
    usesNamespaces: values.inside,
    ignoresFsync: values['no-sync'],
    syncDelayMs,
  }).catch((error: unknown) => {
    console.error(error)
    process.exit(1)
  })
  let isFinished = false
  try {
    await injectFaults(world, report, faults)
    await verify(world, report)
    isFinished = true
  } catch (error) {
    report.finding(...world.findings.splice(0), `the run was aborted: ${String(error)}`)
  } finally {
    if (!isFinished || report.hasFailed) await writeFile(join(evidence, 'logs.txt'), world.cluster.logs())
    if (!isFinished || report.hasFailed) await world.copyDirectories(evidence)
    report.finding(...(await world.destroy()).map((path) => `${path} could not be removed`))
  }
  await report.finish()
  console.log(values.json ? report.json() : report.table())
  return report.hasFailed ? 1 : 0
}

if (import.meta.main) {
  try {
    const needsNamespaces = !values.inside && chooseFaults(true).some((fault) => fault.needsNamespaces)
    const reason = needsNamespaces ? await namespacesMissing() : null
    if (needsNamespaces && reason === null) {
      process.exitCode = await rerunInNamespaces(fileURLToPath(import.meta.url), [
        ...process.argv.slice(2),
        '--inside',
      ])
    } else {
      // In the format of a skipped test, which .ci/run reports.
      if (reason !== null) console.error(`﹣ network and full-disk faults # ${reason}`)
      process.exitCode = await main()
    }
  } catch (error) {
    console.error(error)
    process.exitCode = 1
  }
}
