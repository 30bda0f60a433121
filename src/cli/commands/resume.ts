/** `holdfast resume`: retries failed storage immediately. */
import type { Command } from 'commander'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import { type NodeFlags, withNodeFlags } from '../../cli-support/node-flags.ts'

export function addResumeCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const command = program
    .command('resume')
    .summary('retry storage recovery now')
    .description(
      'After a disk failure, a node retries every few seconds. This command retries immediately and reports the result.',
    )
  withNodeFlags(command).action(async (flags: NodeFlags) => finish(await resume(flags, context)))
}

async function resume(flags: NodeFlags, context: CommandContext): Promise<number> {
  const { askNode } = await import('../../cli-support/ask-node.ts')
  const { findNode } = await import('../../cli-support/find-node.ts')
  const { reportError } = await import('../../cli-support/report-error.ts')
  try {
    await askNode(await findNode(flags, context), ['RESUME'])
    context.write('storage is healthy\n')
    return EXIT_OK
  } catch (thrown) {
    reportError(context, 'resume failed', thrown)
    return EXIT_FAILED
  }
}
