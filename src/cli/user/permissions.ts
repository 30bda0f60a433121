/**
 * An application's author knows which tables and queues it uses, but not which privileges and Redis commands the library needs
 * for them. This file translates actions, such as `--queue mail=add`, to the grants and ACL rules that allow those and no others.
 */
import { storageError } from '../../base/errors/errors.ts'

const queueCommands = (names: string): string[] => names.split(' ').map((name) => `holdfast.q${name}`)
const KEY_READS = ['get', 'exists', 'hgetall', 'watch']

type Kind = 'table' | 'queue' | 'keys' | 'channel'

/** Maps each action to what it requires: privileges for a table, and Redis commands for the other kinds. */
export const ACTIONS: Readonly<Record<Kind, Readonly<Record<string, readonly string[]>>>> = {
  table: {
    query: ['Query'],
    search: ['Search'],
    insert: ['Insert'],
    update: ['Upsert', 'Query'],
    delete: ['Delete'],
  },
  queue: {
    add: queueCommands('add enqueue'),
    work: queueCommands('claim lease start wait stats renew complete release fire'),
    schedule: queueCommands('schedule unschedule stats list'),
    read: queueCommands('stats get list'),
    manage: queueCommands('configure retry remove clear stats list'),
  },
  keys: { read: KEY_READS, write: [...KEY_READS, 'set', 'del', 'incrby', 'pexpire', 'hset'] },
  channel: { publish: ['publish'], subscribe: ['subscribe', 'psubscribe'] },
}

/** Each value of a kind is `NAME` or `NAME=ACTION,...`. `command` lists further Redis commands. */
export type PermissionFlags = Readonly<Record<Kind | 'command', readonly string[]>>

export type Permissions = {
  readonly grants: readonly { readonly table: string; readonly privilege: string }[]
  readonly rules: readonly string[]
}

type Allowance = { readonly name: string; readonly action: string; readonly needs: readonly string[] }

export function permissionsOf(flags: PermissionFlags): Permissions {
  const parse = (kind: Kind): Allowance[] => flags[kind].flatMap((text) => parseAllowances(kind, text))
  const [tables, queues, keys, channels] = [parse('table'), parse('queue'), parse('keys'), parse('channel')]
  if ([...tables, ...queues, ...keys, ...channels].length === 0)
    throw badFlag('the user would have no permissions', 'Pass --table, --queue, --keys or --channel.')
  const grants = [...Map.groupBy(tables, ({ name }) => name)].flatMap(([table, allowances]) =>
    needsOf(allowances).map((privilege) => ({ table, privilege })),
  )
  const commands = [
    'ping',
    ...(queues.length + keys.length > 0 ? ['multi', 'exec'] : []),
    ...needsOf(keys),
    ...flags.command,
  ]
  const rules = [
    ...commands.map((name) => `+${name}`),
    ...simplify(keys.map(({ name, action }) => `${action === 'read' ? '%R' : ''}~${name}`)),
    ...selectorsOf(queues, '~'),
    ...selectorsOf(channels, '&'),
  ]
  return { grants, rules }
}

/**
 * Returns one ACL selector for each action. A queue is a key, so without selectors the DEL that `--keys` allows could also
 * delete a queue, and an action on one queue would apply to all of them.
 */
function selectorsOf(allowances: readonly Allowance[], prefix: '~' | '&'): string[] {
  return [...Map.groupBy(allowances, ({ action }) => action).values()].map((group) => {
    const rules = [
      ...simplify(group.map(({ name }) => prefix + name)),
      ...needsOf(group).map((name) => `+${name}`),
    ]
    return `(${rules.join(' ')})`
  })
}

/** Drops the other patterns if one matches everything, because ACL SETUSER refuses a pattern after that one. */
function simplify(patterns: readonly string[]): readonly string[] {
  const all = patterns.find((pattern) => pattern === '~*' || pattern === '&*')
  return all === undefined ? patterns : [all]
}

function needsOf(allowances: readonly Allowance[]): string[] {
  return [...new Set(allowances.flatMap(({ needs }) => needs))]
}

/** Splits at the last `=`, so that a key pattern can contain one. Without a list, all actions of the kind are allowed. */
function parseAllowances(kind: Kind, text: string): Allowance[] {
  const known = new Map(Object.entries(ACTIONS[kind]))
  const at = text.lastIndexOf('=')
  const name = at === -1 ? text : text.slice(0, at)
  const flag = `--${kind} ${JSON.stringify(text)}`
  // White space separates the rules of a selector.
  if (!/^\S+$/.test(name))
    throw badFlag(`${flag}: the name is empty or contains white space`, 'In a pattern, ? matches a space.')
  if (kind === 'table' && name !== '*' && /[*?,:]/.test(name))
    throw badFlag(
      `${flag} is not the name of a table`,
      "Pass --table NAME[=ACTIONS] for each table, or '*' for all.",
    )
  return (at === -1 ? [...known.keys()] : text.slice(at + 1).split(',')).map((action) => {
    const needs = known.get(action)
    if (needs !== undefined) return { name, action, needs }
    throw badFlag(`${flag}: unknown action "${action}"`, `The actions are ${[...known.keys()].join(', ')}.`)
  })
}

export function badFlag(message: string, hint: string): Error {
  return storageError('invalidConfiguration', { message, hint })
}
