/** `holdfast log-level`, `profile` and `support-bundle`: collect diagnostic data from running nodes. */
import { Argument, type Command, Option } from 'commander'
import { LOG_LEVELS, type LogLevel } from '../../base/log-levels.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import { type NodeFlags, withNodeFlags } from '../../cli-support/node-flags.ts'
import {
  LOG_OVERRIDE_MS_MAX,
  PROFILE_KINDS,
  PROFILE_MS_MAX,
  PROFILE_THREADS,
  type ProfileRequest,
} from '../../redis/monitoring/diagnostics-request.ts'
import type { LogLevelFlags } from '../diagnostics/log-level.ts'
import { durationFlag } from './duration-flag.ts'

type OutputFlags = NodeFlags & { readonly output?: string }
type ProfileFlags = OutputFlags & { readonly thread: ProfileRequest['thread']; readonly duration: number }

const OUTPUT_FLAG = [
  '-o, --output <PATH>',
  'file to create (default: a dated name in the working directory)',
] as const

export function addDiagnosticsCommands(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const run = async (failure: string, work: () => Promise<void>): Promise<void> => {
    const { reportError } = await import('../../cli-support/report-error.ts')
    try {
      await work()
      finish(EXIT_OK)
    } catch (thrown) {
      reportError(context, failure, thrown)
      finish(EXIT_FAILED)
    }
  }
  withNodeFlags(program.command('log-level'))
    .summary("change a node's log level for a limited time")
    .description('Changes the log level of one running node until the duration ends or the node restarts.')
    .addArgument(new Argument('[level]', 'new level; omit it to show the current one').choices(LOG_LEVELS))
    .addOption(
      durationFlag('--duration', 'how long it applies', 600_000, {
        minMs: 1_000,
        maxMs: LOG_OVERRIDE_MS_MAX,
      }),
    )
    .option('--json', 'print JSON')
    .action((level: LogLevel | undefined, flags: LogLevelFlags) =>
      run(`cannot ${level === undefined ? 'show' : 'change'} the log level`, async () => {
        const { runLogLevel } = await import('../diagnostics/log-level.ts')
        await runLogLevel(level, flags, context)
      }),
    )
  withNodeFlags(program.command('profile'))
    .summary('take a CPU or heap profile of a node')
    .description(
      'Samples a running node and writes a profile that Chrome DevTools opens. It contains call stacks, and no data.',
    )
    .addArgument(
      new Argument(
        '<kind>',
        'kind of profile: CPU time, or allocations that are still live at the end',
      ).choices(PROFILE_KINDS),
    )
    .addOption(
      durationFlag('--duration', 'how long to sample', 10_000, { minMs: 100, maxMs: PROFILE_MS_MAX }),
    )
    .addOption(new Option('--thread <NAME>', 'thread to sample').choices(PROFILE_THREADS).default('main'))
    .option(...OUTPUT_FLAG)
    .action((kind: ProfileRequest['kind'], flags: ProfileFlags) =>
      run('profiling failed', async () => {
        const { saveProfile } = await import('../diagnostics/save-profile.ts')
        await saveProfile({ kind, thread: flags.thread, durationMs: flags.duration }, flags, context)
      }),
    )
  withNodeFlags(program.command('support-bundle'))
    .summary('collect diagnostics of all nodes into one file')
    .description(
      "Writes each node's status, health, metrics, options and recent log, and the findings of doctor, to a JSON file. It contains the names of queues, but no secrets, other keys, values or vectors.",
    )
    .option(...OUTPUT_FLAG)
    .action((flags: OutputFlags) =>
      run('creating the support bundle failed', async () => {
        const { saveSupportBundle } = await import('../diagnostics/support-bundle.ts')
        await saveSupportBundle(flags, context)
      }),
    )
}
