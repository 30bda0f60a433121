/**
 * A selector: the commands, key patterns and channel patterns of one set of ACL rules. Parses and prints the rules
 * as Redis 7.2 does. The printed form is also the stored form.
 */
import type { ByteString } from '../../base/bytes.ts'
import type { CommandCatalog } from '../command-catalog.ts'
import { lowerCase } from '../lower-case.ts'
import { CATEGORIES, UNSUPPORTED_COMMANDS } from './categories.ts'
import { KeyAccess } from './command-privileges.ts'

export type Selector = {
  hasAllKeys: boolean
  readonly keys: Map<ByteString, KeyAccess>
  hasAllChannels: boolean
  readonly channels: Set<ByteString>
  /** True if the command rules start from `+@all`, and false if they start from `-@all`. */
  startsWithAllCommands: boolean
  /**
   * Maps a name such as `get`, `config|get`, `select|1` or `@read` to whether it is allowed. The last matching entry takes
   * precedence.
   */
  readonly commands: Map<ByteString, boolean>
}

/**
 * The commands that a rule may name. Null accepts every name, because stored rules were validated when they were set,
 * possibly by a newer release.
 */
export type KnownCommands = CommandCatalog | null

export const RULE_SYNTAX_ERROR = 'Syntax error'
const UNKNOWN_NAME = 'Unknown command or category name in ACL'
const FIRST_ARGUMENT_OF_SUBCOMMAND = 'Allowing first-arg of a subcommand is not supported'
const KEY_PREFIXES: Readonly<Record<KeyAccess, string>> = { 0: '', 1: '%R~', 2: '%W~', 3: '~' }

export function emptySelector(): Selector {
  return {
    hasAllKeys: false,
    keys: new Map(),
    hasAllChannels: false,
    channels: new Set(),
    startsWithAllCommands: false,
    commands: new Map(),
  }
}

/** Whether the text contains white space or NUL, which Redis treats as separators between rules. */
export function hasSeparator(text: ByteString): boolean {
  return /[ \t-\r]/.test(text) || text.includes('\0')
}

/** Returns why the rule is invalid, or null. */
export function applyRule(selector: Selector, rule: ByteString, known: KnownCommands): string | null {
  const keyword = lowerCase(rule)
  if (keyword === 'allkeys' || keyword === '~*' || keyword === 'resetkeys') {
    selector.hasAllKeys = keyword !== 'resetkeys'
    selector.keys.clear()
  } else if (keyword === 'allchannels' || keyword === '&*' || keyword === 'resetchannels') {
    selector.hasAllChannels = keyword !== 'resetchannels'
    selector.channels.clear()
  } else if (['allcommands', '+@all', 'nocommands', '-@all'].includes(keyword)) {
    selector.startsWithAllCommands = keyword === 'allcommands' || keyword === '+@all'
    selector.commands.clear()
  } else if (rule[0] === '~' || rule[0] === '%') return addKeyPattern(selector, rule)
  else if (rule[0] === '&') return addChannelPattern(selector, rule.slice(1))
  else if (rule[0] === '+' || rule[0] === '-')
    return addCommandRule(selector, keyword.slice(1), rule[0] === '+', known)
  else return RULE_SYNTAX_ERROR
  return null
}

function afterWildcard(what: 'keys' | 'channels', list: string): string {
  return (
    `Adding a pattern after the * pattern (or the 'all${what}' flag) is not valid and does not have any effect. ` +
    `Try 'reset${what}' to start with an empty list of ${list}`
  )
}

function addKeyPattern(selector: Selector, rule: ByteString): string | null {
  if (selector.hasAllKeys) return afterWildcard('keys', 'patterns')
  const prefix = /^(?:~|%([rw]+)(?:~|$))/i.exec(rule)
  if (prefix === null || hasSeparator(rule)) return RULE_SYNTAX_ERROR
  const letters = lowerCase(prefix[1] ?? 'rw')
  const pattern = rule.slice(prefix[0].length)
  const access = (letters.includes('r') ? KeyAccess.read : 0) | (letters.includes('w') ? KeyAccess.write : 0)
  selector.keys.set(pattern, (access | (selector.keys.get(pattern) ?? 0)) as KeyAccess)
  return null
}

function addChannelPattern(selector: Selector, pattern: ByteString): string | null {
  if (selector.hasAllChannels) return afterWildcard('channels', 'channels')
  if (hasSeparator(pattern)) return RULE_SYNTAX_ERROR
  selector.channels.add(pattern)
  return null
}

function addCommandRule(
  { commands }: Selector,
  name: ByteString,
  isAllowed: boolean,
  known: KnownCommands,
): string | null {
  const problem = known === null ? null : checkName(name, isAllowed, known)
  if (problem !== null) return problem
  // The new rule overrides earlier ones about the same command and its subcommands.
  for (const earlier of commands.keys())
    if (earlier === name || earlier.startsWith(`${name}|`)) commands.delete(earlier)
  commands.set(name, isAllowed)
  return null
}

function checkName(name: ByteString, isAllowed: boolean, catalog: CommandCatalog): string | null {
  if (name[0] === '@') return CATEGORIES.includes(name.slice(1)) ? null : UNKNOWN_NAME
  const exists = (full: ByteString): boolean =>
    catalog.describe(full)?.info.name === full || UNSUPPORTED_COMMANDS.has(full)
  if (exists(name)) return null
  const bar = name.lastIndexOf('|')
  const parent = name.slice(0, Math.max(0, bar))
  if (!isAllowed || !exists(parent)) return UNKNOWN_NAME
  if (parent.includes('|')) return FIRST_ARGUMENT_OF_SUBCOMMAND
  if (bar === name.length - 1 || hasSeparator(name)) return RULE_SYNTAX_ERROR
  // A rule such as `+select|1` allows a command only with that first argument. It is valid only for commands without subcommands.
  return (catalog.describe(parent)?.subcommands.length ?? 0) > 0 ? UNKNOWN_NAME : null
}

export function keyRules({ hasAllKeys, keys }: Selector): ByteString[] {
  return hasAllKeys ? ['~*'] : [...keys].map(([pattern, access]) => KEY_PREFIXES[access] + pattern)
}

export function channelRules({ hasAllChannels, channels }: Selector): ByteString[] {
  return hasAllChannels ? ['&*'] : [...channels].map((pattern) => `&${pattern}`)
}

export function commandRules({ startsWithAllCommands, commands }: Selector): ByteString[] {
  const rules = [...commands].map(([name, isAllowed]) => (isAllowed ? '+' : '-') + name)
  return [startsWithAllCommands ? '+@all' : '-@all', ...rules]
}

/** The selector's rules, as ACL LIST prints them. */
export function selectorRules(selector: Selector): ByteString[] {
  const reset = selector.hasAllChannels ? [] : ['resetchannels']
  return [...keyRules(selector), ...reset, ...channelRules(selector), ...commandRules(selector)]
}
