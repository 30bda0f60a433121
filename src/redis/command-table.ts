/**
 * One table of all commands, whether the state machine or the connection executes them. It drives lookup, the
 * arity check, COMMAND and the reference page.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../base/bytes.ts'
import type { CommandInfo } from '../state/keys/command-info.ts'
import { arityFits } from '../state/keys/command-keys.ts'
import { wrongArity } from '../state/keys/errors.ts'
import type { ErrorReply } from '../state/keys/reply.ts'
import { needsLua } from '../state/keys/script/script-names.ts'
import { isAudited } from './acl/command-privileges.ts'
import type { CatalogEntry, CommandCatalog } from './command-catalog.ts'
import { lowerCase } from './lower-case.ts'
import type { ConnectionStep, RedisCommandHandler, RedisCommandSpec } from './redis-command-spec.ts'
import { unknownCommand, unknownSubcommand } from './redis-errors.ts'
import { type KnownNames, makeKnownNames } from './resp/known-names.ts'

export type TableEntry = CatalogEntry & {
  readonly kind: 'entry'
  /** Null: the state machine executes the command. */
  readonly run: RedisCommandHandler | ConnectionStep | null
  /** A read-only command of the state machine. */
  readonly isRead: boolean
  readonly mayBlock: boolean
  readonly allowedBeforeAuth: boolean
  readonly isAudited: boolean
  /** Null unless the command is a container. */
  readonly subcommandsByName: ReadonlyMap<string, TableEntry> | null
}

export interface CommandTable extends CommandCatalog {
  /** The interned command names, which the RESP parser uses. */
  readonly knownNames: KnownNames
  resolve(args: readonly ByteString[]): TableEntry | ErrorReply
}

export function createCommandTable(
  dataCommands: Iterable<CommandInfo>,
  connectionCommands: Iterable<RedisCommandSpec>,
): CommandTable {
  const byName = new Map<string, TableEntry>()
  const add = (entry: TableEntry): void => {
    assert(!byName.has(entry.info.name), `command '${entry.info.name}' is in the table twice`)
    byName.set(entry.info.name, entry)
  }
  for (const info of dataCommands) add(makeEntry(info, null, []))
  for (const spec of connectionCommands) add(makeEntry(spec.info, spec.run, spec.subcommands ?? []))
  const entries = [...byName.values()].sort((left, right) => (left.info.name < right.info.name ? -1 : 1))

  // Clients usually send a name in all lower or all upper case, so both are found without case conversion.
  const bySentName = new Map(byName)
  for (const [name, entry] of byName) bySentName.set(name.toUpperCase(), entry)
  const find = (name: ByteString): TableEntry | undefined =>
    bySentName.get(name) ?? byName.get(lowerCase(name))

  return {
    entries,
    knownNames: makeKnownNames(byName.keys()),
    resolve: (args) => {
      const entry = find(args[0] as ByteString)
      if (entry === undefined) return unknownCommand(args)
      if (entry.subcommandsByName !== null && args.length > 1) return resolveSubcommand(entry, args)
      return arityFits(entry.info, args.length) ? entry : wrongArity(entry.info.name)
    },
    describe: (name) => {
      if (!name.includes('|')) return find(name) ?? null
      const [container, subcommand] = lowerCase(name).split('|', 2) as [string, string]
      return byName.get(container)?.subcommandsByName?.get(subcommand) ?? null
    },
  }
}

function resolveSubcommand(container: TableEntry, args: readonly ByteString[]): TableEntry | ErrorReply {
  const name = args[1] as ByteString
  const entry = container.subcommandsByName?.get(lowerCase(name))
  if (entry === undefined) return unknownSubcommand(container.info.name, name)
  return arityFits(entry.info, args.length) ? entry : wrongArity(entry.info.name)
}

function makeEntry(
  info: CommandInfo,
  run: RedisCommandHandler | ConnectionStep | null,
  subcommands: readonly RedisCommandSpec[],
): TableEntry {
  assert(info.name === lowerCase(info.name) && info.name !== '')
  assert(Number.isInteger(info.arity) && info.arity !== 0)
  const prefix = `${info.name}|`
  const byName = new Map<string, TableEntry>()
  for (const spec of subcommands) {
    assert(spec.info.name.startsWith(prefix) && spec.subcommands === undefined)
    byName.set(spec.info.name.slice(prefix.length), makeEntry(spec.info, spec.run, []))
  }
  return {
    kind: 'entry',
    info,
    subcommands: subcommands.map((spec) => spec.info),
    run,
    isRead: run === null && info.flags.includes('readonly') && !needsLua(info.name),
    mayBlock: run === null && info.flags.includes('blocking'),
    allowedBeforeAuth: info.flags.includes('no_auth'),
    isAudited: isAudited(info.name),
    subcommandsByName: byName.size === 0 ? null : byName,
  }
}
