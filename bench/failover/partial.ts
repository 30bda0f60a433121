/**
 * What an application experiences during a partial failure, on Holdfast and on etcd.
 *
 *   node bench/failover/partial.ts [--faults NAME,…] [--systems holdfast,etcd] [--seconds 16]
 *
 * It needs root, because each node runs in a private network namespace, behind a switch that can drop its packets.
 * The load and the measurement are those of `holdfast drill`. Each cell of the table is one run on a new cluster
 * with default settings. The fault lasts for `--seconds`, by default longer than the clients' deadline, and the callers then get as
 * long again to finish. `>` marks a pause that had not ended by then, and a pause about as long as the fault may have
 * ended only because of the repair.
 *
 * Exits with 1 if a run breaks down, or if on Holdfast a call fails or does not end, or a write is lost or duplicated.
 */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type { CallReport } from '../../src/drills/callers.ts'
import type { Audit } from '../../src/drills/drill-plan.ts'
import { startPacketNetwork } from '../../test/faults/nemesis/network/packet-network.ts'
import {
  namespacesMissing,
  rerunInNamespaces,
  unmountAtExit,
} from '../../test/faults/nemesis/network/private-namespaces.ts'
import { DASH, table } from '../reports/markdown.ts'
import { etcdVersion } from '../stores/etcd-server.ts'
import { buildEtcdClient, etcdSystem } from './partial-etcd.ts'
import { FAULTS, type LoadedCluster, type System } from './partial-faults.ts'
import { holdfastSystem } from './partial-holdfast.ts'

type Result = CallReport & Audit & { readonly hasEnded: boolean }

const SYSTEMS: Readonly<Record<string, () => System>> = {
  holdfast: holdfastSystem,
  etcd: etcdSystem,
}
const WARM_UP_ROUNDS = 5
const WARM_UP_MS_MAX = 60_000

const { values } = parseArgs({
  options: {
    faults: { type: 'string', default: Object.keys(FAULTS).join() },
    systems: { type: 'string', default: 'holdfast,etcd' },
    seconds: { type: 'string', default: '16' },
    /** Set when the run is already in its own namespaces. */
    inside: { type: 'boolean', default: false },
  },
})
const faultMs = Number(values.seconds) * 1_000
assert(faultMs > 0, '--seconds must be positive')
if (!values.inside) {
  assert.equal(await namespacesMissing(), null)
  // The namespaces have no route to a module proxy.
  if (values.systems.includes('etcd')) buildEtcdClient()
  process.exit(await rerunInNamespaces(import.meta.filename, [...process.argv.slice(2), '--inside']))
}
// The clusters stop their processes when this one exits.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(130))

const faults = values.faults.split(',').map((name) => choose(FAULTS, name))
const systems = new Map<string, System>()
for (const name of values.systems.split(',')) systems.set(name, choose(SYSTEMS, name)())

const directory = mkdtempSync(join(tmpdir(), 'holdfast-partial-'))
process.once('exit', () => rmSync(directory, { recursive: true, force: true }))
unmountAtExit(directory)
const network = await startPacketNetwork(directory, 3, 1)

const rows: string[][] = []
for (const fault of faults) {
  const row = [fault.title]
  for (const [name, system] of systems) {
    try {
      const result = await system(fault, network, measure)
      console.error(`${fault.title}, ${name}: ${JSON.stringify(result ?? 'does not apply')}`)
      row.push(result === null ? DASH : renderCell(result))
      if (name === 'holdfast' && result !== null && !isFlawless(result)) process.exitCode = 1
    } catch (error) {
      console.error(`${fault.title}, ${name}:`, error)
      network.heal()
      row.push('no result')
      process.exitCode = 1
    }
  }
  rows.push(row)
}
await network.stop()
const headings = [...systems.keys()].map((name) => (name === 'etcd' ? `etcd ${etcdVersion()}` : name))
console.log(
  'Longest call (longest wait for a job, which takes several calls); failed calls; lost / duplicated writes\n',
)
console.log(table(['Fault', ...headings], rows))

async function measure({ callers, inject, repair, audit }: LoadedCluster): Promise<Result> {
  assert(await within(WARM_UP_MS_MAX, callers.expectRounds(WARM_UP_ROUNDS)), 'the load did not start')
  callers.resetPauses()
  await Promise.all([inject(), sleep(faultMs)])
  await repair()
  const hasEnded = await within(faultMs, callers.drain())
  return { ...callers.close(), hasEnded, ...(await audit()) }
}

async function within(timeoutMs: number, isMet: () => boolean): Promise<boolean> {
  const endMs = performance.now() + timeoutMs
  while (!isMet() && performance.now() < endMs) await sleep(20)
  return isMet()
}

function isFlawless({ hasEnded, failedCalls, lostWrites, doubledWrites }: Result): boolean {
  return hasEnded && failedCalls + lostWrites + doubledWrites === 0
}

function renderCell({
  hasEnded,
  pausesMs: { job: jobMs, ...callsMs },
  failedCalls,
  calls,
  lostWrites,
  doubledWrites,
}: Result): string {
  const seconds = (ms: number): string => `${(ms / 1_000).toFixed(2)} s`
  const job = jobMs === undefined ? '' : ` (${seconds(jobMs)})`
  const pause = `${hasEnded ? '' : '> '}${seconds(Math.max(...Object.values(callsMs)))}${job}`
  return `${pause}; ${failedCalls} of ${calls.toLocaleString('en-US')}; ${lostWrites} / ${doubledWrites}`
}

function choose<Value>(choices: Readonly<Record<string, Value>>, name: string): Value {
  return choices[name] ?? assert.fail(`${name} is not one of ${Object.keys(choices).join(', ')}`)
}
