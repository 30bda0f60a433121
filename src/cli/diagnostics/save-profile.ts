/** Asks a node for a profile, shows the progress and saves the result. */
import { showDuration } from '../../base/display/show-quantity.ts'
import { askNode } from '../../cli-support/ask-node.ts'
import type { CommandContext } from '../../cli-support/command-context.ts'
import { findNode } from '../../cli-support/find-node.ts'
import type { NodeFlags } from '../../cli-support/node-flags.ts'
import { createProgressBar } from '../../cli-support/progress-bar.ts'
import type { ProfileRequest } from '../../redis/monitoring/diagnostics-request.ts'
import { datedName, writeOutput } from './output-file.ts'

const REPLY_TIMEOUT_MS = 30_000
const PROGRESS_INTERVAL_MS = 200

export async function saveProfile(
  { kind, thread, durationMs }: ProfileRequest,
  flags: NodeFlags & { readonly output?: string },
  context: CommandContext,
): Promise<void> {
  const path = flags.output ?? datedName(kind, `${kind}profile`)
  await writeOutput(path, async () => {
    const target = await findNode(flags, context)
    const bar = createProgressBar(context)
    const startedMs = performance.now()
    const timer = setInterval(() => {
      const percent = Math.floor((100 * (performance.now() - startedMs)) / durationMs)
      bar.update(`sampling for ${showDuration(durationMs)}`, Math.min(100, percent))
    }, PROGRESS_INTERVAL_MS)
    try {
      const words = ['HOLDFAST.DIAGNOSTICS', 'PROFILE', kind, thread, String(durationMs)]
      return await askNode(target, words, durationMs + REPLY_TIMEOUT_MS)
    } finally {
      clearInterval(timer)
      bar.clear()
    }
  })
  context.write(
    `wrote ${path}; open it in the ${kind === 'cpu' ? 'Performance' : 'Memory'} panel of Chrome DevTools\n`,
  )
}
