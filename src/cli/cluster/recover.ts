/** `holdfast cluster recover`: prints the plan of a recovery from quorum loss, and has a node carry it out. */
import { setTimeout as sleep } from 'node:timers/promises'
import { isErrorName } from '../../base/errors/error-catalogue.ts'
import { storageError } from '../../base/errors/errors.ts'
import { askNode, type NodeTarget } from '../../cli-support/ask-node.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import { askStatus } from '../../cli-support/fetch-status.ts'
import { findNode } from '../../cli-support/find-node.ts'
import type { NodeFlags } from '../../cli-support/node-flags.ts'
import { reportError } from '../../cli-support/report-error.ts'
import { quoteForShell, repeatNodeFlags } from '../../cli-support/target/settings.ts'
import type { RecoveryRefusal } from '../../server/placement/quorum-loss/choose-survivor.ts'
import type {
  RecoveryProgress,
  RecoverySummary,
} from '../../server/placement/quorum-loss/quorum-recovery-summary.ts'
import { renderPlan } from './render-quorum-recovery.ts'

export type RecoverFlags = NodeFlags & {
  readonly lost?: readonly string[]
  readonly cluster?: string
  readonly fromBackup?: string | true
  readonly acceptLoss?: readonly string[]
  readonly json?: true
}

const POLL_MS = 100
/** A step that takes longer reports its activity at this interval. */
const ACTIVITY_MS = 2_000
const PLAN_TIMEOUT_MS = 120_000
const PROBE_TIMEOUT_MS = 1_000

export async function recoverCluster(flags: RecoverFlags, context: CommandContext): Promise<number> {
  try {
    const target = await findNode(flags, context)
    const plan = await askPlan(target, flags)
    if (flags.json !== true) context.write(renderPlan(plan))
    const isConfirmed = flags.cluster !== undefined && plan.refusals.length === 0
    const steps = isConfirmed ? await carryOut(target, plan, flags, context) : undefined
    if (flags.json === true) context.write(`${JSON.stringify({ ...plan, steps })}\n`)
    else context.write(describeOutcome(plan, flags))
    return plan.refusals.length === 0 ? EXIT_OK : EXIT_FAILED
  } catch (thrown) {
    reportError(context, 'recovery failed', thrown)
    return EXIT_FAILED
  }
}

async function askPlan(target: NodeTarget, flags: RecoverFlags): Promise<RecoverySummary> {
  const answer = await askNode(target, ['HOLDFAST.RECOVER', 'PLAN', ...requestWords(flags)], PLAN_TIMEOUT_MS)
  const plan = JSON.parse(answer) as RecoverySummary
  if (!Object.hasOwn(plan, 'acceptedTables'))
    throw storageError('requestRefused', {
      message: 'the node runs an earlier release, which does not compare the tables with the catalog',
      hint: 'Restart the live nodes with this release, and repeat the command. They need no quorum for that.',
    })
  const probes = await Promise.all(plan.lostNodes.map((node) => probe(node, plan.clusterId, target)))
  return { ...plan, refusals: [...plan.refusals, ...probes.flat()] }
}

/** A node that the live ones cannot reach may only be partitioned from them, and may still serve clients. */
async function probe(
  { nodeId, http }: RecoverySummary['lostNodes'][number],
  clusterId: string,
  { tls }: NodeTarget,
): Promise<readonly RecoveryRefusal[]> {
  if (http === null) return []
  const [answer] = await Promise.allSettled([
    askStatus({ address: http, who: nodeId, tls }, PROBE_TIMEOUT_MS),
  ])
  const status = answer.status === 'fulfilled' ? answer.value.status : null
  if (status?.clusterId !== clusterId || status.nodeId !== nodeId) return []
  return [
    {
      reason: `${nodeId} still answers this host, although the live nodes cannot reach it`,
      alternative: 'Repair the network, which loses no write, or stop the node first.',
    },
  ]
}

/** Returns the completed steps. */
async function carryOut(
  target: NodeTarget,
  { clusterId }: RecoverySummary,
  flags: RecoverFlags,
  context: CommandContext,
): Promise<readonly string[]> {
  if (flags.cluster !== clusterId)
    throw storageError('requestRefused', {
      message: `${flags.cluster} is not the ID of this cluster`,
      hint: `Nothing was changed. Its ID is ${clusterId}.`,
    })
  const print = (line: string): void => (flags.json === true ? context.writeError(line) : context.write(line))
  const askProgress = async (): Promise<RecoveryProgress | null> =>
    JSON.parse(await askNode(target, ['HOLDFAST.RECOVER', 'STATUS'])) as RecoveryProgress | null
  // An interrupted command leaves its recovery running on the node.
  if ((await askProgress())?.state === 'running') print('following the recovery that is already running\n')
  else await askNode(target, ['HOLDFAST.RECOVER', 'START', clusterId, ...requestWords(flags)])
  let [printed, printedMs] = [0, performance.now()]
  for (;;) {
    const progress = await askProgress().catch((cause: Error) => {
      throw interrupted(cause.message)
    })
    if (progress === null) throw interrupted('the node has restarted')
    const { state, steps, activity, error } = progress
    const isSilent = state === 'running' && performance.now() - printedMs >= ACTIVITY_MS
    const lines = steps.length > printed ? steps.slice(printed) : isSilent ? [`${activity}...`] : []
    for (const line of lines) print(`${line}\n`)
    if (lines.length > 0) [printed, printedMs] = [steps.length, performance.now()]
    if (error !== null) throw storageError(isErrorName(error.name) ? error.name : 'internalError', error)
    if (state === 'done') return steps
    await sleep(POLL_MS)
  }
}

function interrupted(message: string): Error {
  return storageError('connectionFailed', {
    message,
    healsByItself: false,
    hint: 'The recovery may be incomplete: repeat the command, on this or another live node.',
  })
}

function requestWords({ lost = [], fromBackup, acceptLoss = [] }: RecoverFlags): readonly string[] {
  const url = typeof fromBackup === 'string' ? [fromBackup] : []
  const accepted = acceptLoss.flatMap((table) => ['ACCEPTLOSS', table])
  return [...accepted, ...(fromBackup === undefined ? [] : ['FROMBACKUP', ...url]), 'LOST', ...lost]
}

function describeOutcome(plan: RecoverySummary, flags: RecoverFlags): string {
  const { lost = [], fromBackup, acceptLoss = [], cluster, user, passwordFile } = flags
  if (plan.refusals.length > 0) return 'Nothing was changed.\n'
  if (plan.groups.length + plan.droppedGroups.length + plan.acceptedTables.length === 0)
    return plan.lostNodes
      .map(({ nodeId }) => `To remove ${nodeId}, run holdfast cluster remove-node ${nodeId}\n`)
      .join('')
  if (cluster !== undefined)
    return (
      '\nRecovered. The cluster now copies the missing replicas to its other nodes; holdfast status shows the progress.\n' +
      'Never start the lost nodes on their old data directories. Add new nodes with --join.\n'
    )
  const words = [
    ...(user === undefined ? [] : ['--user', user]),
    ...(passwordFile === undefined ? [] : ['--password-file', passwordFile]),
    ...(fromBackup === undefined ? [] : ['--from-backup', ...(fromBackup === true ? [] : [fromBackup])]),
    ...(acceptLoss.length === 0 ? [] : ['--accept-loss', acceptLoss.join()]),
  ].map(quoteForShell)
  const named = lost.length === 0 ? [] : ['--lost', lost.join()]
  return (
    'Do not proceed if a lost node can be brought back, which loses no write.\n' +
    `Nothing was changed. To proceed: holdfast cluster recover${repeatNodeFlags(flags)} ${[...words, ...named, '--cluster', plan.clusterId].join(' ')}\n`
  )
}
