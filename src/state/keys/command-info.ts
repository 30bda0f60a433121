/**
 * Command metadata. One table drives the arity check, routing, COMMAND, COMMAND DOCS, ACL categories and
 * docs/reference/commands.md. Names and meanings follow the Redis command reference
 * (redis.io/docs/latest/develop/reference/key-specs, COMMAND INFO).
 */

export type CommandFlag =
  | 'write'
  | 'readonly'
  | 'denyoom'
  | 'admin'
  | 'pubsub'
  | 'noscript'
  | 'blocking'
  | 'loading'
  | 'stale'
  | 'skip_monitor'
  | 'skip_slowlog'
  | 'asking'
  | 'fast'
  | 'no_auth'
  | 'no_multi'
  | 'no_mandatory_keys'
  | 'movablekeys'
  | 'allow_busy'

/** Positions as in COMMAND INFO: first key, last key (negative: from the end), step. */
export type KeyPositions = { readonly first: number; readonly last: number; readonly step: number }

type AggregateGroup = 'list' | 'set' | 'sorted-set' | 'stream' | 'queue' | 'geo'

export type CommandDocs = {
  readonly summary: string
  readonly since: string
  readonly group:
    | 'string'
    | 'hash'
    | AggregateGroup
    | 'bitmap'
    | 'hyperloglog'
    | 'scripting'
    | 'generic'
    | 'connection'
    | 'server'
    | 'transactions'
    | 'pubsub'
    | 'cluster'
  readonly complexity: string
}

export type CommandInfo = {
  /** Lower case. */
  readonly name: string
  /** The number of arguments, including the name. A negative value means at least that many. */
  readonly arity: number
  readonly flags: readonly CommandFlag[]
  /** Null when the command takes no keys. */
  readonly keys: KeyPositions | null
  /** For a command whose key positions depend on its arguments. It then replaces `keys`. */
  readonly findKeys?: (args: readonly string[]) => readonly string[]
  /** ACL categories beyond those that follow from the flags, as '@string'. */
  readonly categories: readonly string[]
  readonly docs: CommandDocs
}
