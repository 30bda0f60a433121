/** `holdfast quarantine list|inspect|delete`: manages the corrupt files that a node has replaced. */
import type { Command } from 'commander'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import { type DirectoryFlags, withDirectoryFlags } from '../../cli-support/node-flags.ts'

export function addQuarantineCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  const quarantine = program
    .command('quarantine')
    .summary('inspect and delete quarantined files')
    .description(
      'A node replaces corrupt files and keeps the originals for inspection. These commands are safe while it runs.',
    )
  const run = async (
    dataDir: string | undefined,
    flags: DirectoryFlags,
    work: (directory: string) => Promise<number>,
  ): Promise<void> => {
    const { findDataDirectory } = await import('../../cli-support/target/settings.ts')
    const named = dataDir === undefined ? flags : { ...flags, dataDir }
    finish(await attempt(context, async () => work(await findDataDirectory(named, context))))
  }
  withDirectoryFlags(quarantine.command('list [dir]'))
    .description('List quarantined files.')
    .action((dataDir: string | undefined, flags: DirectoryFlags) =>
      run(dataDir, flags, (directory) => list(directory, context)),
    )
  for (const [verb, description, work] of [
    ['inspect', 'Locate the corruption in a quarantined file.', inspect],
    ['delete', 'Permanently delete a quarantined file.', remove],
  ] as const) {
    withDirectoryFlags(quarantine.command(`${verb} <dir-or-name> [name]`))
      .usage('[options] [dir] <name>')
      .description(description)
      .action((first: string, name: string | undefined, flags: DirectoryFlags) =>
        run(name === undefined ? undefined : first, flags, (directory) =>
          work(directory, name ?? first, context),
        ),
      )
  }
}

async function list(directory: string, context: CommandContext): Promise<number> {
  const { listEvidence } = await import('../quarantine/evidence.ts')
  const { renderColumns } = await import('../../cli-support/columns.ts')
  const { showBytes } = await import('../../cli-support/show-values.ts')
  const found = await listEvidence(directory)
  const rows = found.map(({ name, bytes, since, why }) => [name, showBytes(bytes), since.toISOString(), why])
  context.write(
    rows.length === 0 ? 'no quarantined files\n' : renderColumns(['NAME', 'SIZE', 'SINCE', 'REASON'], rows),
  )
  return EXIT_OK
}

async function inspect(directory: string, name: string, context: CommandContext): Promise<number> {
  const { inspectEvidence } = await import('../quarantine/evidence.ts')
  if (!(await isPresent(directory, name, context))) return EXIT_FAILED
  for (const line of await inspectEvidence(directory, name)) context.write(`${line}\n`)
  return EXIT_OK
}

async function remove(directory: string, name: string, context: CommandContext): Promise<number> {
  const { releaseEvidence } = await import('../quarantine/evidence.ts')
  if (!(await isPresent(directory, name, context))) return EXIT_FAILED
  await releaseEvidence(directory, name)
  context.write(`deleted ${name}\n`)
  return EXIT_OK
}

/** Checks that `name` is in the quarantine listing, and prints an error if not. No other path may be accessed. */
async function isPresent(directory: string, name: string, context: CommandContext): Promise<boolean> {
  const { listEvidence } = await import('../quarantine/evidence.ts')
  if ((await listEvidence(directory)).some((one) => one.name === name)) return true
  context.writeError(`holdfast: ${name} is not in quarantine; see holdfast quarantine list ${directory}\n`)
  return false
}

async function attempt(context: CommandContext, run: () => Promise<number>): Promise<number> {
  try {
    return await run()
  } catch (thrown) {
    const { reportError } = await import('../../cli-support/report-error.ts')
    reportError(context, 'cannot access the quarantine', thrown)
    return EXIT_FAILED
  }
}
