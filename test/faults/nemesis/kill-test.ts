/**
 * The command line of the kill test.
 *
 *   node test/faults/nemesis/kill-test.ts [--kills 50] [--signal KILL|TERM|STOP] [--clients 8] [--nodes 3]
 *        [--client plain|ioredis] [--seed N] [--power-cut [--no-sync] | --sync-delay MS] [--json] [--verbose]
 *
 * Exits with 1 if an acknowledged write was lost or a write was applied twice.
 */
import { parseArgs } from 'node:util'
import { numberOption } from '../../../tools/number-option.ts'
import { startSlowCluster } from './disk/slow-cluster.ts'
import type { Distribution } from './gap-meter.ts'
import { connectIoredis } from './ioredis-connection.ts'
import { type KillResult, runKills } from './kill-run.ts'
import { startPowerLossCluster } from './power-loss/power-loss-cluster.ts'
import { startCluster } from './real-cluster.ts'
import { connectResp } from './resp-connection.ts'

const { values } = parseArgs({
  options: {
    kills: { type: 'string', default: '50' },
    signal: { type: 'string', default: 'KILL' },
    client: { type: 'string', default: 'plain' },
    clients: { type: 'string', default: '8' },
    nodes: { type: 'string', default: '3' },
    seed: { type: 'string', default: '1' },
    json: { type: 'boolean', default: false },
    verbose: { type: 'boolean', default: false },
    'power-cut': { type: 'boolean', default: false },
    'no-sync': { type: 'boolean', default: false },
    'sync-delay': { type: 'string', default: '0' },
  },
})

const kills = numberOption('--kills', values.kills)
const clients = numberOption('--clients', values.clients)
const nodes = numberOption('--nodes', values.nodes)
const seed = numberOption('--seed', values.seed)
const syncDelayMs = numberOption('--sync-delay', values['sync-delay'])

/** The maximum number of findings printed; the first few are enough to diagnose a failure. */
const FINDINGS_SHOWN = 20

function signalOf(name: string): 'SIGKILL' | 'SIGTERM' | 'SIGSTOP' {
  const signal = `SIG${name}`
  if (signal === 'SIGKILL' || signal === 'SIGTERM' || signal === 'SIGSTOP') return signal
  throw new Error(`--signal must be KILL, TERM or STOP, not ${name}`)
}

function connectionOf(client: string): typeof connectResp {
  if (client === 'plain') return connectResp
  if (client === 'ioredis') return connectIoredis
  throw new Error(`--client must be plain or ioredis, not ${client}`)
}

function row(name: string, { count, p50, p90, p99, max }: Distribution): string {
  const cell = (value: number): string => String(value).padStart(9)
  return `${name.padEnd(44)}${cell(count)}${cell(p50)}${cell(p90)}${cell(p99)}${cell(max)}\n`
}

function summarize(result: KillResult): string {
  const { gapMs } = result
  const findings = [...result.lost, ...result.doubled, ...result.stale]
  return (
    `${result.kills} times ${result.signal}, seed ${result.seed}\n` +
    `acknowledged writes ${result.acknowledged}, unknown ${result.unknown}, keys read back ${result.keysRead}\n` +
    `lost ${result.lost.length}, duplicated ${result.doubled.length}, stale reads ${result.stale.length}, ` +
    `errors for clients of other nodes ${result.survivorErrors}\n` +
    `errors ${JSON.stringify(result.errors)}, exits ${JSON.stringify(result.exits)}\n` +
    `${'ms'.padEnd(44)}${['count', 'p50', 'p90', 'p99', 'max'].map((name) => name.padStart(9)).join('')}\n` +
    row('write gap: all clients', gapMs.cluster) +
    row('write gap: clients of surviving nodes', gapMs.survivors) +
    row('write gap: clients of the killed node', gapMs.attached) +
    row('write gap: during the restart', gapMs.rejoin) +
    row('startup time', result.startMs) +
    row('shutdown time', result.stopMs) +
    findings
      .slice(0, FINDINGS_SHOWN)
      .map((line) => `  ${line}\n`)
      .join('')
  )
}

if (values['power-cut'] && syncDelayMs > 0)
  throw new Error('--power-cut and --sync-delay are mutually exclusive')
const powerLoss = values['power-cut']
  ? await startPowerLossCluster({
      nodes,
      seed,
      ignoresFsync: values['no-sync'],
    })
  : null
const cluster =
  powerLoss?.cluster ??
  (await (syncDelayMs > 0 ? startSlowCluster({ nodes, syncDelayMs }) : startCluster({ nodes })))
try {
  const result = await runKills(cluster, {
    kills,
    signal: signalOf(values.signal),
    clients,
    seed,
    connect: connectionOf(values.client),
    ...(powerLoss === null ? {} : { afterKill: powerLoss.losePower }),
    onKill: (line) => {
      if (values.verbose) console.error(line, powerLoss?.reports.at(-1) ?? '')
    },
  })
  console.log(values.json ? JSON.stringify(result, null, 2) : summarize(result))
  if (result.acknowledged === 0) throw new Error('no write was acknowledged, so the run is inconclusive')
  process.exitCode = result.lost.length + result.doubled.length + result.stale.length > 0 ? 1 : 0
} catch (error) {
  console.error(error)
  process.exitCode = 1
} finally {
  await cluster.destroy()
}
