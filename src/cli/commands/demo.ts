/** `holdfast demo`: a cluster of real processes on this host. */

import type { Command } from 'commander'
import { type CommandContext, EXIT_FAILED } from '../../cli-support/command-context.ts'
import { configurationError } from '../../runtime/options/option-problem.ts'

export type DemoFlags = {
  readonly nodes: string
  readonly dataDir: string
  readonly restart?: true
  readonly sampleData?: true
  readonly randomPorts?: true
}

export function addDemoCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  program
    .command('demo')
    .summary('run a local demo cluster')
    .description(
      'Starts a cluster on this host, with one process per node. The first node uses the default ports if they are free.\n' +
        'Ctrl-C stops all nodes. Running it again on the same directory keeps their data.',
    )
    .option('--nodes <N>', 'number of nodes', '3')
    .option('--data-dir <PATH>', 'parent of the data directories', './holdfast-demo')
    .option('--restart', 'restart a node when it exits')
    .option('--sample-data', 'load sample keys and a table of products')
    .option('--random-ports', 'leave the default ports free')
    .action(async (flags: DemoFlags) => finish(await demo(flags, context)))
}

export async function demo(flags: DemoFlags, context: CommandContext): Promise<number> {
  const { DEMO_NODES_MAX } = await import('../../drills/demo/demo-plan.ts')
  const { integerKind } = await import('../../runtime/options/value-kinds.ts')
  const kind = integerKind(1, DEMO_NODES_MAX, 'N', `an integer from 1 to ${DEMO_NODES_MAX}`)
  const nodes = kind.parse(flags.nodes)
  if (nodes === null) {
    const { reportError } = await import('../../cli-support/report-error.ts')
    const message = `option nodes: ${JSON.stringify(flags.nodes)} is not allowed`
    const problem = { where: '--nodes', message, allowed: `it must be ${kind.allowed}` }
    reportError(context, 'cannot run the demo', configurationError([problem]))
    return EXIT_FAILED
  }
  const { runDemo } = await import('../../drills/demo/run-demo.ts')
  return runDemo(
    {
      nodes,
      directory: flags.dataDir,
      restarts: flags.restart === true,
      hasSampleData: flags.sampleData === true,
      hasRandomPorts: flags.randomPorts === true,
    },
    context,
  )
}
