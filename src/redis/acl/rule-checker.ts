/**
 * Decides whether a user without the admin role may run a command: one selector must allow the command and all of its
 * keys and channels. Gateways use it for connections, and leaders for the commands of a script.
 */
import type { ByteString } from '../../base/bytes.ts'
import type { CommandInfo } from '../../state/keys/command-info.ts'
import { commandKeys } from '../../state/keys/command-keys.ts'
import { matchesGlob } from '../../state/keys/keyspace/glob.ts'
import { lowerCase } from '../lower-case.ts'
import { categoriesOf } from './categories.ts'
import { KeyAccess, PRIVILEGES, type Privilege } from './command-privileges.ts'
import type { Denial } from './denial.ts'
import type { Selector } from './selector.ts'
import { parseStoredRules } from './user-rules.ts'

/** Whether one selector allows one command. If it allows only certain first arguments, `allowed` lists them. */
type Verdict = {
  readonly info: CommandInfo
  readonly privilege: Privilege
  readonly allowed: boolean | ReadonlySet<ByteString>
  /** The access that an allowed command needs to its only key, the first argument. Null for other commands. */
  readonly soleKey: KeyAccess | null
}
/** `prefix`: the pattern is this text followed by `*`. */
type Pattern = { readonly glob: ByteString; readonly prefix: ByteString | null; readonly access: KeyAccess }

const UNDECLARED: Privilege = { kind: 'adminRole' }
/**
 * Ranks the denial reasons in the order in which they are checked. If all selectors deny a command, the highest-ranked
 * denial is reported.
 */
const PROGRESS: Readonly<Record<Denial['reason'], number>> = {
  command: 0,
  role: 1,
  key: 2,
  sort: 3,
  channel: 4,
}

/** Maps a command to the earlier one whose effect it includes. Rules that predate a command could not have denied it by name. */
const PREDECESSORS: ReadonlyMap<string, string> = new Map([
  ['holdfast.qenqueue', 'holdfast.qadd'],
  ['holdfast.qlease', 'holdfast.qclaim'],
  ['holdfast.qclear', 'holdfast.qremove'],
])

export class RuleChecker {
  /** The rules allow every command, key and channel. Only MONITOR and the commands of the admin role are denied. */
  readonly allowsAllData: boolean
  readonly #root: SelectorCheck
  readonly #others: readonly SelectorCheck[]

  /** `rules` are in the stored form. */
  constructor(rules: readonly ByteString[]) {
    const { root, selectors } = parseStoredRules(rules)
    this.allowsAllData =
      root.hasAllKeys && root.hasAllChannels && root.startsWithAllCommands && root.commands.size === 0
    this.#root = new SelectorCheck(root)
    this.#others = selectors.map((selector) => new SelectorCheck(selector))
  }

  /** Null if the command is allowed. `args` fit the arity. */
  check(info: CommandInfo, args: readonly ByteString[]): Denial | null {
    let denial = this.#root.check(info, args)
    if (denial === null) return null
    for (const selector of this.#others) {
      const next = selector.check(info, args)
      if (next === null) return null
      if ((PROGRESS[next.reason] - PROGRESS[denial.reason] || next.position - denial.position) > 0)
        denial = next
    }
    return denial
  }

  mayRead(key: ByteString): boolean {
    return this.#root.mayRead(key) || this.#others.some((selector) => selector.mayRead(key))
  }
}

class SelectorCheck {
  readonly #selector: Selector
  readonly #keys: readonly Pattern[]
  readonly #channels: readonly Pattern[]
  readonly #verdicts = new Map<CommandInfo, Verdict>()
  #last: Verdict | null = null

  constructor(selector: Selector) {
    this.#selector = selector
    this.#keys = [...selector.keys].map(([glob, access]) => patternOf(glob, access))
    this.#channels = [...selector.channels].map((glob) => patternOf(glob, KeyAccess.any))
  }

  check(info: CommandInfo, args: readonly ByteString[]): Denial | null {
    if (this.#last?.info !== info) this.#last = this.#verdicts.get(info) ?? this.#addVerdict(info)
    const { privilege, allowed, soleKey } = this.#last
    if (soleKey !== null)
      return this.#selector.hasAllKeys ? null : this.#checkKey(args[1] as ByteString, soleKey, 0)
    // No ACL rule can allow this command, so the error says that the admin role is required. ACL subcommands that the rules deny
    // keep Redis' error text.
    if (privilege.kind === 'adminRole' && (allowed === true || !info.name.startsWith('acl|')))
      return { reason: 'role', object: info.name, position: 0 }
    if (allowed !== true && (allowed === false || !allowed.has(lowerCase(args[1] ?? ''))))
      return { reason: 'command', object: info.name, position: 0 }
    if (privilege.kind === 'keys')
      return this.#selector.hasAllKeys ? null : this.#checkKeys(privilege, info, args)
    if (privilege.kind === 'channels')
      return this.#selector.hasAllChannels ? null : this.#checkChannels(privilege, args)
    return privilege.kind === 'allData' ? this.#checkAllData() : null
  }

  mayRead(key: ByteString): boolean {
    return this.#selector.hasAllKeys || matchesAny(this.#keys, key, KeyAccess.read)
  }

  get #readsAllKeys(): boolean {
    return this.#selector.hasAllKeys || ((this.#selector.keys.get('*') ?? 0) & KeyAccess.read) !== 0
  }

  #checkAllData(): Denial | null {
    if (!this.#readsAllKeys) return { reason: 'key', object: '*', position: 0 }
    return this.#selector.hasAllChannels ? null : { reason: 'channel', object: '*', position: 0 }
  }

  #addVerdict(info: CommandInfo): Verdict {
    const privilege = PRIVILEGES.get(info.name) ?? UNDECLARED
    const isNamedIfRequired = privilege.kind !== 'allData' || this.#selector.commands.get(info.name) === true
    const allowed = privilege.kind === 'public' || (isNamedIfRequired && allowedBy(this.#selector, info))
    const verdict = {
      info,
      privilege,
      allowed,
      soleKey: allowed === true ? soleKeyOf(info, privilege) : null,
    }
    this.#verdicts.set(info, verdict)
    return verdict
  }

  #checkKeys(
    { first, others }: Privilege & { kind: 'keys' },
    info: CommandInfo,
    args: readonly ByteString[],
  ): Denial | null {
    const access = typeof first === 'function' ? first(args) : first
    if (isSort(info)) return this.#checkSort(args)
    for (const [at, key] of commandKeys(info, args).entries()) {
      const denial = this.#checkKey(key, at === 0 ? access : others, at)
      if (denial !== null) return denial
    }
    return null
  }

  #checkKey(key: ByteString, access: KeyAccess, position: number): Denial | null {
    return matchesAny(this.#keys, key, access) ? null : { reason: 'key', object: key, position }
  }

  /** The keys that BY and GET read depend on the data, so these options require read access to all keys. */
  #checkSort(args: readonly ByteString[]): Denial | null {
    let denial = this.#checkKey(args[1] as ByteString, KeyAccess.read, 0)
    let lookup: string | null = null
    for (let at = 2; denial === null && at + 1 < args.length; at++) {
      const option = lowerCase(args[at] as ByteString)
      if (option === 'limit') at += 2
      if (option !== 'store' && option !== 'get' && option !== 'by') continue
      const value = args[++at] as ByteString
      if (option === 'store') denial = this.#checkKey(value, KeyAccess.write, 1)
      else if (option === 'get' || value.includes('*')) lookup ??= option.toUpperCase()
    }
    return (
      denial ??
      (lookup === null || this.#readsAllKeys ? null : { reason: 'sort', object: lookup, position: 0 })
    )
  }

  #checkChannels(
    { last, arePatterns }: Privilege & { kind: 'channels' },
    args: readonly ByteString[],
  ): Denial | null {
    for (let position = 1; position < args.length && position <= last; position++) {
      const object = args[position] as ByteString
      const isAllowed = arePatterns
        ? this.#selector.channels.has(object)
        : matchesAny(this.#channels, object, KeyAccess.any)
      if (!isAllowed) return { reason: 'channel', object, position }
    }
    return null
  }
}

function isSort({ name }: CommandInfo): boolean {
  return name === 'sort' || name === 'sort_ro'
}

function soleKeyOf(info: CommandInfo, privilege: Privilege): KeyAccess | null {
  const hasSoleKey = info.keys?.last === 1 && info.findKeys === undefined && !isSort(info)
  return hasSoleKey && privilege.kind === 'keys' && typeof privilege.first === 'number'
    ? privilege.first
    : null
}

function allowedBy(selector: Selector, info: CommandInfo): Verdict['allowed'] {
  const names = new Set([info.name, info.name.split('|')[0], ...categoriesOf(info)])
  const firstArguments = new Set<ByteString>()
  const predecessor = selector.commands.has(info.name) ? undefined : PREDECESSORS.get(info.name)
  let isAllowed = selector.startsWithAllCommands
  for (const [name, allows] of selector.commands) {
    if (names.has(name) || (name === predecessor && !allows)) {
      isAllowed = allows
      firstArguments.clear()
    } else if (allows && name.startsWith(`${info.name}|`))
      firstArguments.add(name.slice(info.name.length + 1))
  }
  return isAllowed || (firstArguments.size > 0 && firstArguments)
}

function patternOf(glob: ByteString, access: KeyAccess): Pattern {
  return { glob, prefix: /^[^*?[\\]*\*$/.test(glob) ? glob.slice(0, -1) : null, access }
}

function matchesAny(patterns: readonly Pattern[], name: ByteString, wanted: KeyAccess): boolean {
  for (const { glob, prefix, access } of patterns) {
    if ((access & wanted) !== wanted) continue
    if (prefix === null ? matchesGlob(glob, name) : name.startsWith(prefix)) return true
  }
  return false
}
