/** Shows the log level of one node, or overrides it for a limited time. */
import { showDuration } from '../../base/display/show-quantity.ts'
import type { LogLevel } from '../../base/log-levels.ts'
import { askNode } from '../../cli-support/ask-node.ts'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { findNode } from '../../cli-support/find-node.ts'
import type { NodeFlags } from '../../cli-support/node-flags.ts'
import type { LogLevelState } from '../../redis/monitoring/diagnostics-request.ts'

export type LogLevelFlags = NodeFlags & { readonly duration: number; readonly json?: true }

export async function runLogLevel(
  wanted: LogLevel | undefined,
  flags: LogLevelFlags,
  context: CommandContext,
): Promise<void> {
  const target = await findNode(flags, context)
  const override = wanted === undefined ? [] : [wanted, String(flags.duration)]
  const reply = await askNode(target, ['HOLDFAST.DIAGNOSTICS', 'LOGLEVEL', ...override])
  const { level, configured, remainingMs } = JSON.parse(reply) as LogLevelState
  const nodeId = /^holdfast_node_id:(.*)$/m.exec(await askNode(target, ['INFO']))?.[1]
  const expiry =
    remainingMs === null
      ? ''
      : ` for ${showDuration(Math.ceil(remainingMs / 1_000) * 1_000)}, then at ${configured}`
  context.write(
    flags.json
      ? `${JSON.stringify({ nodeId, level, configured, remainingMs }, null, 2)}\n`
      : `node ${nodeId} logs at level ${level}${expiry}\n`,
  )
}
