/** `holdfast config check FILE`: reads a configuration file without starting anything. */
import type { Command } from 'commander'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import { type DirectoryFlags, withConfigFlag } from '../../cli-support/node-flags.ts'

export function addConfigCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const config = program.command('config').summary('work with configuration files')
  withConfigFlag(config.command('check'))
    .summary('check a configuration file')
    .description(
      'Validates a configuration file and the files that it refers to. Options in the environment are ignored.',
    )
    .argument('[file]', 'same as --config')
    .action(async (file: string | undefined, flags: DirectoryFlags, command: Command) => {
      const path = file ?? flags.config ?? context.environment['HOLDFAST_CONFIG']
      finish(await checkConfig(path || command.error("error: missing required argument 'file'"), context))
    })
}

export async function checkConfig(path: string, context: CommandContext): Promise<number> {
  const { checkFiles } = await import('../../runtime/options/check-files.ts')
  const { counted } = await import('../../cli-support/show-values.ts')
  const { readOptionInputs } = await import('../../runtime/options/load-options.ts')
  const { resolveOptions } = await import('../../runtime/options/resolve-options.ts')
  const { describeProblem } = await import('../../runtime/options/option-problem.ts')
  const { reportError } = await import('../../cli-support/report-error.ts')
  try {
    const inputs = await readOptionInputs(new Map([['config', path]]), context.environment)
    const options = resolveOptions({ ...inputs, environment: {} })
    const files = await checkFiles(options.resolved)
    const problems = [...options.problems, ...files.problems]
    const warnings = [...options.warnings, ...files.warnings]
    for (const warning of warnings) context.writeError(`warning: ${describeProblem(warning)}\n`)
    for (const problem of problems) context.writeError(`${describeProblem(problem)}\n`)
    if (problems.length > 0) return EXIT_FAILED
    const verdict = warnings.length === 0 ? 'no problems' : counted(warnings.length, 'warning')
    context.write(`${path}: ${verdict}, ${counted(inputs.file?.entries.size ?? 0, 'option')}\n`)
    return EXIT_OK
  } catch (thrown) {
    reportError(context, 'cannot check the file', thrown)
    return EXIT_FAILED
  }
}
