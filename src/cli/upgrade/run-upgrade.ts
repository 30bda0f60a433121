/** Sends HOLDFAST.UPGRADE to a node and prints the cluster's versions. */
import { setTimeout as sleep } from 'node:timers/promises'
import { askNode, type NodeTarget } from '../../cli-support/ask-node.ts'
import { renderColumns } from '../../cli-support/columns.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import { findNode } from '../../cli-support/find-node.ts'
import type { NodeFlags } from '../../cli-support/node-flags.ts'
import { reportError } from '../../cli-support/report-error.ts'
import type { UpgradeAction } from '../../redis/server-facts.ts'
import {
  agreedVersion,
  type ClusterVersions,
  upgradeBlockers,
} from '../../server/control/upgrade/upgrade-status.ts'
import { renderVersionLine } from './version-line.ts'

export type UpgradeFlags = NodeFlags & { readonly json?: boolean }

const RAISE_TIMEOUT_MS = 30_000
const POLL_MS = 100

export async function runUpgrade(
  action: UpgradeAction,
  flags: UpgradeFlags,
  context: CommandContext,
): Promise<number> {
  try {
    const target = await findNode(flags, context)
    const first = await ask(target, action)
    const versions = action === 'release' ? await untilRaised(target, first) : first
    context.write(flags.json === true ? `${JSON.stringify(versions)}\n` : render(versions))
    const missed = first.members.filter(({ supported }) => supported === null).map(({ nodeId }) => nodeId)
    if (action === 'status' || missed.length === 0) return EXIT_OK
    context.writeError(
      `holdfast: the ${action} did not reach ${missed.join(', ')}; repeat it when every node is up\n`,
    )
    return EXIT_FAILED
  } catch (error) {
    reportError(context, `upgrade ${action} failed`, error)
    return EXIT_FAILED
  }
}

async function ask(target: NodeTarget, action: UpgradeAction): Promise<ClusterVersions> {
  return JSON.parse(await askNode(target, ['HOLDFAST.UPGRADE', action])) as ClusterVersions
}

/** Waits until the cluster version has been raised. Returns immediately if a member still blocks the upgrade. */
async function untilRaised(target: NodeTarget, released: ClusterVersions): Promise<ClusterVersions> {
  const deadlineMs = performance.now() + RAISE_TIMEOUT_MS
  let versions = released
  while (agreedVersion(versions) > versions.clusterVersion && performance.now() < deadlineMs) {
    await sleep(POLL_MS)
    versions = await ask(target, 'status')
  }
  return versions
}

function render(versions: ClusterVersions): string {
  const { clusterVersion, members } = versions
  const newest = Math.max(...members.map(({ supported }) => supported?.max ?? 0))
  const rows = members.map(({ nodeId, supported, hold }) =>
    supported === null
      ? [nodeId, 'unreachable', '?']
      : [nodeId, `${supported.min}-${supported.max}`, hold ?? '-'],
  )
  return (
    renderVersionLine(clusterVersion, newest, upgradeBlockers(versions)) +
    renderColumns(['NODE', 'SUPPORTS', 'HOLD'], rows)
  )
}
