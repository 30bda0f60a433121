/**
 * The command line: one command per file, each of which loads what it needs only when it runs,
 * so that `holdfast explain 2002` does not load a database.
 */

import { Command, CommanderError } from 'commander'
import { redactText } from '../base/display/redaction.ts'
import { HOLDFAST_VERSION } from '../base/version.ts'
import { type CommandContext, EXIT_OK } from '../cli-support/command-context.ts'
import { addBackupCommand } from './commands/backup.ts'
import { addBenchCommand } from './commands/bench.ts'
import { addClusterCommand } from './commands/cluster.ts'
import { addConfigCommand } from './commands/config-check.ts'
import { addDataCommands, addTopCommand } from './commands/data.ts'
import { addDemoCommand } from './commands/demo.ts'
import { addDiagnosticsCommands } from './commands/diagnostics.ts'
import { addDoctorCommand } from './commands/doctor.ts'
import { addDrillCommand } from './commands/drill.ts'
import { addExplainCommand } from './commands/explain.ts'
import { addExportCommand } from './commands/export.ts'
import { addImportCommand } from './commands/import.ts'
import { addLogDumpCommand } from './commands/log-dump.ts'
import { addQuarantineCommand } from './commands/quarantine.ts'
import { refuseRepeatedSelection, watchRepeatedFlags } from './commands/repeated-flags.ts'
import { addResumeCommand } from './commands/resume.ts'
import { addSnapshotCommand } from './commands/snapshot.ts'
import { addStartCommand } from './commands/start.ts'
import { addStatusCommand } from './commands/status.ts'
import { addStoreCommand } from './commands/store-check.ts'
import { addUpgradeCommand } from './commands/upgrade.ts'
import { addUserCommand } from './commands/user.ts'

/** The sections of `--help`, in order. */
const COMMANDS_BY_TASK = {
  'Run a server': [addStartCommand, addDemoCommand, addConfigCommand],
  'Work with data': [addDataCommands, addImportCommand, addExportCommand],
  'Back up and restore': [addBackupCommand, addSnapshotCommand, addStoreCommand],
  'Manage a cluster': [addStatusCommand, addClusterCommand, addUpgradeCommand, addUserCommand],
  'Diagnose a problem': [addDoctorCommand, addExplainCommand, addTopCommand, addDiagnosticsCommands],
  'Recover from a disk fault': [addResumeCommand, addQuarantineCommand, addLogDumpCommand],
  'Rehearse and measure': [addDrillCommand, addBenchCommand],
}

/** Resolves with the exit code. `words` are the arguments after the program's name. */
export async function runProgram(words: readonly string[], context: CommandContext): Promise<number> {
  let code = EXIT_OK
  const program = makeProgram(context, (finished) => {
    code = finished
  })
  try {
    await program.parseAsync(withHelpAsFlag(words, program), { from: 'user' })
    return code
  } catch (error) {
    // Commander has already printed the error or the requested help.
    if (error instanceof CommanderError) return error.exitCode
    throw error
  }
}

/** Commander's help command takes one name; this makes `help backup restore` work too. */
function withHelpAsFlag(words: readonly string[], program: Command): string[] {
  const [first, ...rest] = words
  const isCommand = program.commands.some((command) =>
    [command.name(), ...command.aliases()].includes(rest[0] ?? ''),
  )
  return first === 'help' && isCommand ? [...rest, '--help'] : [...words]
}

export function makeProgram(context: CommandContext, finish: (code: number) => void): Command {
  const program = new Command('holdfast')
    .description("One durable store for a Node.js application's tables, keys, queues and embeddings.")
    .version(HOLDFAST_VERSION, '--version', 'print the version')
    .helpOption('-h, --help', 'print this help')
    .showSuggestionAfterError(true)
    .showHelpAfterError('(run holdfast help for usage)')
    .exitOverride()
    .configureOutput({
      writeOut: (text) => context.write(text),
      writeErr: (text) => context.writeError(text),
      outputError: (text, write) => write(`holdfast: ${redactText(text)}`),
    })
  for (const [task, commands] of Object.entries(COMMANDS_BY_TASK)) {
    program.commandsGroup(`${task}:`)
    for (const addCommand of commands) addCommand(program, context, finish)
  }
  program.commandsGroup('Get help:').helpCommand('help [command]', 'print the help of a command')
  for (const command of program.commands)
    command.copyInheritedSettings(program).helpOption('-h, --help', 'print this help')
  // A node writes these warnings to its log, which may be JSON.
  for (const command of program.commands) if (command.name() !== 'start') checkRepeatedFlags(command, context)
  return program
}

function checkRepeatedFlags(command: Command, context: CommandContext): void {
  refuseRepeatedSelection(command)
  const warnings = watchRepeatedFlags(command)
  command.hook('preAction', () => {
    for (const warning of warnings) context.writeError(`warning: ${warning}\n`)
  })
  for (const subcommand of command.commands) checkRepeatedFlags(subcommand, context)
}
