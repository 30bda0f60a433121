/** `holdfast drill`: rehearses faults and measures failovers on a temporary local cluster. */
import { type Command, InvalidArgumentError, Option } from 'commander'
import type { CommandContext } from '../command-context.ts'
import {
  type DrillPlan,
  FAULT_DRILLS,
  FAULTS,
  type FaultDrillFlags,
  type FaultDrillName,
  STANDBYS,
  TARGETS,
} from '../drill/drill-plan.ts'
import { durationFlag } from './duration-flag.ts'

export function addDrillCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const drill = program.command('drill').summary('rehearse failures on a temporary cluster')
  const addFaultCommand = (name: string, summary: string, drills: readonly FaultDrillName[]): Command =>
    drill
      .command(name)
      .summary(summary)
      .description(
        `Starts temporary nodes on this host under an application's load, to ${summary}. Prints a timeline, the longest ` +
          'pause, and the failed calls and lost writes, and exits with 1 if a drill fails. It never touches an existing cluster.',
      )
      .addOption(
        durationFlag('--max-pause', 'fail if a call or job waits longer', 5_000, {
          minMs: 1,
          maxMs: 600_000,
        }),
      )
      .option('--json', 'print JSON, and the timeline on standard error')
      .action(async (flags: FaultDrillFlags) => {
        const { runFaultDrills } = await import('../drill/run-fault-drills.ts')
        finish(await runFaultDrills(drills, flags, context))
      })
  const names = Object.keys(FAULT_DRILLS) as FaultDrillName[]
  for (const name of names) addFaultCommand(name, FAULT_DRILLS[name], [name])
  addFaultCommand('all', 'rehearse each fault in turn', names)
  addFailoverCommand(drill, context, finish)
}

function addFailoverCommand(drill: Command, context: CommandContext, finish: (code: number) => void): void {
  const choice = (flags: string, summary: string, choices: readonly string[]): Option =>
    new Option(flags, summary).choices(choices).default(choices[0])
  drill
    .command('failover')
    .summary('measure a failover under load')
    .description(
      'Starts a temporary cluster on this host, loads it with keys and vectors, and fails one node. Reports the ' +
        'time of each phase, failed requests and lost writes. It never touches an existing cluster.',
    )
    .addOption(choice('--target <NODE>', 'node to fail (hot standby only)', TARGETS))
    .addOption(
      choice('--fault <FAULT>', 'how the node fails: SIGKILL, SIGTERM or SIGSTOP (hot standby only)', FAULTS),
    )
    .addOption(
      choice('--standby <KIND>', 'kind of standby that takes over after the failure', ['all', ...STANDBYS]),
    )
    .option('--rounds <N>', 'number of failovers for each kind of standby', count(1, 10_000), 1)
    .option('--keys <N>', 'number of keys to load before the first failover', count(0, 10_000_000), 10_000)
    .option(
      '--vectors <N>',
      'number of vectors to load before the first failover',
      count(1, 1_000_000),
      2_000,
    )
    .option('--json', 'print JSON, with every round')
    .action(async (plan: DrillPlan) => {
      const { runDrill } = await import('../drill/run-drill.ts')
      finish(await runDrill(plan, context))
    })
}

function count(least: number, most: number): (text: string) => number {
  return (text) => {
    if (/^\d+$/.test(text) && Number(text) >= least && Number(text) <= most) return Number(text)
    throw new InvalidArgumentError(`It must be an integer from ${least} to ${most}.`)
  }
}
