/**
 * Checks the `holdfast` commands and flags that a file mentions against the CLI's definitions. It checks names only:
 * documents use placeholders for values, and omit required arguments.
 */
import type { Command } from 'commander'
import type { SourceFile } from './source-files.ts'

/** A command line ends with its code span, shell statement, sentence or line, or at the next command. */
const COMMAND_LINE = /(?<![\w@.:=-])holdfast +((?:(?! holdfast |[.,:] | [#|&>])[^`;\n])+)/g
/** Programs whose arguments include a user, service, release or package with the name `holdfast`. */
const OTHER_PROGRAM =
  /\b(helm|kubectl|systemctl|journalctl|useradd|install -D|docker|npm trust)\b(?!.* -- )[^`]*$/
/** Words that follow the package's name in a sentence. */
const PROSE = /^(as|command|has|in|is)\b/
/** The manual names these flags of Node.js, npm, Helm, kubectl, gcloud and the example application without their program. */
const OTHER_FLAGS = [
  '--omit',
  '--allow-git',
  '--no-hooks',
  '--history-max',
  '--reuse-values',
  '--cascade',
  '--max-instances',
  '--min-instances',
  '--no-cpu-throttling',
  '--url',
  '--expose-gc',
  '--max-old-space-size',
]
const NAME = /^[a-z][a-z-]*(?=['".,)]*$)/
const FLAG = /(?<![\w-])--[a-z][a-z\d-]*/g

/** Returns one message for each unknown command or flag in a line that starts with `holdfast`. */
export function checkCommandLines({ path, text }: SourceFile, program: Command): string[] {
  const lines = text.replaceAll(/\\\n/g, ' ').split('\n')
  return lines.flatMap((line) =>
    [...line.matchAll(COMMAND_LINE)]
      .filter(({ index, 1: words = '' }) => !PROSE.test(words) && !OTHER_PROGRAM.test(line.slice(0, index)))
      .flatMap(([, words = '']) => findUnknown(words, program).map((problem) => `${path}: ${problem}`)),
  )
}

/** Checks code spans that omit `holdfast`: a command such as `backup verify --cluster`, or a flag, which some command must have. */
export function checkShortForms({ path, text }: SourceFile, program: Command): string[] {
  const known = new Set([...descendants(program).flatMap(flagsOf), ...OTHER_FLAGS])
  const spans = [...text.replaceAll(/^```.*?^```/gms, '').matchAll(/`([^`]+)`/g)]
  return spans
    .flatMap(([, span = '']) => {
      if (findSubcommand(program, span.split(' ')[0]) !== undefined) return findUnknown(span, program)
      const flags = span.startsWith('--') ? (span.match(FLAG) ?? []) : []
      return flags.filter((flag) => !known.has(flag)).map((flag) => `no command has ${flag}`)
    })
    .map((problem) => `${path}: ${problem}`)
}

function findUnknown(line: string, program: Command): string[] {
  let command = program
  for (const word of line.replace(/^help\b.*/, '').split(/\s+/)) {
    if (command.commands.length === 0) break
    const name = NAME.exec(word)?.[0]
    // Commander does not expose that `files` is the default subcommand of `import`.
    const next = findSubcommand(command, name) ?? findSubcommand(command, 'files')
    if (next === undefined && name !== undefined) return [`${command.name()} has no command ${name}`]
    if (next === undefined) break
    command = next
  }
  const known = descendants(command).flatMap(flagsOf)
  const unknown = (line.match(FLAG) ?? []).filter((flag) => !known.includes(flag))
  return unknown.map((flag) => `${command.name()} has no flag ${flag}`)
}

function findSubcommand(parent: Command, name = ''): Command | undefined {
  return parent.commands.find((command) => [command.name(), ...command.aliases()].includes(name))
}

function descendants(command: Command): Command[] {
  return [command, ...command.commands.flatMap(descendants)]
}

function flagsOf(command: Command): string[] {
  const inherited = command.parent === null ? ['--help'] : flagsOf(command.parent)
  return [...inherited, ...command.options.flatMap(({ flags }) => flags.match(FLAG) ?? [])]
}
