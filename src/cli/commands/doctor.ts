/** `holdfast doctor`: diagnoses a cluster and suggests remedies. */
import type { Command } from 'commander'
import { StorageError, toStorageError } from '../../base/errors/errors.ts'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { type NodeFlags, withNodeFlags } from '../../cli-support/node-flags.ts'
import { isSaturated } from '../../server/monitoring/diagnosis/examine-load.ts'
import { PERFORMANCE_LIMITS } from '../../server/monitoring/diagnosis/examine-performance.ts'
import type { Finding } from '../../server/monitoring/diagnosis/finding.ts'
import { durationFlag } from './duration-flag.ts'

type DoctorFlags = NodeFlags & {
  readonly json?: true
  readonly maxDiskLatency: number
  readonly maxRoundTrip: number
}

const LIMIT_RANGE = { minMs: 0, maxMs: 60_000 }
const EXIT_HEALTHY = 0
const EXIT_WARNINGS = 1
const EXIT_CRITICAL = 2

export function addDoctorCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  withNodeFlags(program.command('doctor'))
    .summary('diagnose problems and suggest remedies')
    .description(
      'Checks every node of a cluster: reachability, leaders, commit progress, saturation, replica recoveries, slot migrations, disk latency, space, inodes, peer round trips, clocks and backups. Exit code: 0 healthy, 1 warnings, 2 critical problems or no reachable node.',
    )
    .option('--json', 'print JSON')
    .addOption(
      durationFlag(
        '--max-disk-latency',
        'warn if the median WAL sync takes longer',
        PERFORMANCE_LIMITS.diskLatencyMs,
        LIMIT_RANGE,
      ),
    )
    .addOption(
      durationFlag(
        '--max-round-trip',
        'warn if the median round trip to a peer takes longer',
        PERFORMANCE_LIMITS.roundTripMs,
        LIMIT_RANGE,
      ),
    )
    .action(async (flags: DoctorFlags) => finish(await runDoctor(flags, context)))
}

async function runDoctor(flags: DoctorFlags, context: CommandContext): Promise<number> {
  const { findStatus } = await import('../../cli-support/find-node.ts')
  const found = await findStatus(flags, context).catch(toStorageError)
  if (found instanceof StorageError) {
    const { reportError } = await import('../../cli-support/report-error.ts')
    reportError(context, 'cannot check the cluster', found)
    return EXIT_CRITICAL
  }
  const { status, tls } = found
  const { askAllNodes } = await import('../doctor/ask-all-nodes.ts')
  const { examine } = await import('../../server/monitoring/diagnosis/examine.ts')
  const { mergeRecoveries } = await import('../../server/monitoring/diagnosis/examine-recoveries.ts')
  const { renderRecoveries } = await import('../status/render-status.ts')
  const nodes = await askAllNodes(status.nodes, tls)
  const limits = { diskLatencyMs: flags.maxDiskLatency, roundTripMs: flags.maxRoundTrip }
  const needsQueries = nodes.some(({ answer }) => answer !== null && isSaturated(answer.status))
  const { repeatNodeFlags } = await import('../../cli-support/target/settings.ts')
  const queries = needsQueries ? await askQueries(flags, context) : []
  const findings = examine(nodes, limits, queries, repeatNodeFlags(flags))
  const recoveries = mergeRecoveries(nodes.flatMap(({ answer }) => answer?.status ?? []))
  const { describeProof } = await import('../../server/backup/service/describe-proof.ts')
  const proof = nodes.map(({ answer }) => answer?.status.backup?.proof).find((one) => one)
  const { length } = status.nodes
  const all = length === 1 ? 'the only node responds' : `all ${length} nodes respond`
  if (flags.json === true)
    context.write(`${JSON.stringify({ findings, recoveries, backupProof: proof }, null, 2)}\n`)
  else if (findings.length === 0) context.write(`no problems found: ${all}, every group has a leader\n`)
  else context.write(findings.map(render).join('\n'))
  if (flags.json !== true) context.write(renderRecoveries(recoveries))
  if (flags.json !== true && proof) context.write(`backups: ${describeProof(proof).join('\n  ')}\n`)
  if (findings.some(({ severity }) => severity === 'critical')) return EXIT_CRITICAL
  return findings.length > 0 ? EXIT_WARNINGS : EXIT_HEALTHY
}

/** Unlike the other checks, this needs a login. If it fails, the finding names no query. */
async function askQueries(flags: DoctorFlags, context: CommandContext) {
  const { findNode } = await import('../../cli-support/find-node.ts')
  const { openSession } = await import('../../cli-support/cli-session.ts')
  try {
    const session = await openSession(await findNode(flags, context), {})
    return (await session.call('activity').finally(() => session.close())).queries
  } catch (error) {
    context.writeError(`holdfast: cannot read the costliest queries: ${toStorageError(error).message}\n`)
    return []
  }
}

function render({ severity, about, what, action }: Finding): string {
  return `${severity.toUpperCase()}  ${about}: ${what}\n  ${action}\n`
}
