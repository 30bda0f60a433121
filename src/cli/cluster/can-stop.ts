/**
 * `holdfast cluster can-stop`: collects the status of all nodes, and reports the conditions that make it unsafe to stop a
 * given node.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { StorageError, storageError, toStorageError } from '../../base/errors/errors.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import { askStatus } from '../../cli-support/fetch-status.ts'
import { findStatus } from '../../cli-support/find-node.ts'
import type { NodeFlags } from '../../cli-support/node-flags.ts'
import { reportError } from '../../cli-support/report-error.ts'
import {
  findStopBlockers,
  type StatusRound,
  type StopBlocker,
} from '../../server/monitoring/diagnosis/stop-blockers.ts'

export type CanStopFlags = NodeFlags & {
  readonly json?: true
  readonly wait?: true
  readonly timeout: number
}

type Found = Awaited<ReturnType<typeof findStatus>>

const STATUS_TIMEOUT_MS = 2_000
const ROUND_PAUSE_MS = 250
/** The maximum number of status polls during which a busy voter may catch up to the commit index seen in the first poll. */
const CATCH_UP_ROUNDS = 4

export async function canStop(node: string, flags: CanStopFlags, context: CommandContext): Promise<number> {
  const endMs = performance.now() + flags.timeout
  let reported = ''
  for (;;) {
    const outcome = await check(node, flags, context).catch(toStorageError)
    const isFinal =
      outcome instanceof StorageError ? outcome.name === 'invalidConfiguration' : outcome.length === 0
    if (isFinal || flags.wait !== true || performance.now() >= endMs)
      return report(node, outcome, flags, context)
    const reasons = outcome instanceof StorageError ? outcome.message : outcome.map(describe).join('; ')
    if (reasons !== reported) context.writeError(`waiting: ${reasons}\n`)
    reported = reasons
    await sleep(ROUND_PAUSE_MS)
  }
}

async function check(
  name: string,
  flags: NodeFlags,
  context: CommandContext,
): Promise<readonly StopBlocker[]> {
  const found = await findStatus(flags, context)
  const ids = found.status.nodes.map(({ id }) => id)
  const node = ids.find((id) => id === name)
  if (node === undefined) {
    const message = `the cluster has no node ${JSON.stringify(name)}`
    throw storageError('invalidConfiguration', { message, hint: `Its nodes are ${ids.join(', ')}.` })
  }
  const before = await askAll(found)
  for (let round = 1; ; round++) {
    await sleep(ROUND_PAUSE_MS)
    const after = await askAll(found)
    if (after.length === 0) {
      const message = 'no node responds at the HTTP address that it advertises'
      throw storageError('connectionFailed', { message, hint: 'Run the command on a host of the cluster.' })
    }
    const blockers = findStopBlockers(node, before, after)
    if (blockers.length === 0 || round === CATCH_UP_ROUNDS) return blockers
  }
}

/** Fetches the status of every node. A node that does not respond is omitted; the check reports it if it affects the result. */
async function askAll({ status, tls }: Found): Promise<StatusRound> {
  const answers = await Promise.allSettled(
    status.nodes.flatMap(({ id, http }) =>
      http === null ? [] : [askStatus({ address: http, who: `node ${id}`, tls }, STATUS_TIMEOUT_MS)],
    ),
  )
  return answers
    .flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value.status] : []))
    .filter(({ clusterId }) => clusterId === status.clusterId)
}

function report(
  node: string,
  outcome: readonly StopBlocker[] | StorageError,
  flags: CanStopFlags,
  context: CommandContext,
): number {
  if (outcome instanceof StorageError) {
    reportError(context, `cannot tell whether ${node} can be stopped`, outcome)
    return EXIT_FAILED
  }
  const isSafe = outcome.length === 0
  if (flags.json === true) context.write(`${JSON.stringify({ node, canStop: isSafe, blockers: outcome })}\n`)
  else if (isSafe) context.write(`${node} can be stopped\n`)
  else
    context.write(`${node} cannot be stopped now:\n${outcome.map((one) => `  ${describe(one)}\n`).join('')}`)
  return isSafe ? EXIT_OK : EXIT_FAILED
}

function describe({ group, reason }: StopBlocker): string {
  return `group ${group}: ${reason}`
}
