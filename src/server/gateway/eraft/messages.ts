/** The messages of eRaft's services, as defined in protocols/*.proto. Client-generated 64-bit integers are strings. */

/** eRaft's error strings. Some are followed by a reason. */
export const Err = {
  ok: 'OK',
  noKey: 'ErrNoKey',
  wrongGroup: 'ErrWrongGroup',
  wrongLeader: 'ErrWrongLeader',
  timeout: 'ErrTimeout',
  notReady: 'ErrNotReady',
} as const

export const KeyOp = { put: 0, append: 1, get: 2 } as const
export const ConfigOp = { join: 0, leave: 1, move: 2, query: 3 } as const

export type KeyRequest = {
  readonly key: string
  readonly value: string
  readonly op: number
  readonly client_id: string
  readonly command_id: string
}
export type KeyResponse = { readonly err: string; readonly value: string }

export type ShardsRequest = { readonly config_num: number; readonly shard_ids: readonly number[] }
export type ShardsResponse = {
  readonly err: string
  readonly config_num?: number
  readonly shards?: Readonly<Record<number, { readonly kv: Readonly<Record<string, string>> }>>
}

export type Servers = { readonly servers: readonly string[] }
export type ConfigRequest = {
  readonly servers: Readonly<Record<string, Servers>>
  readonly gids: readonly number[]
  readonly shard: number
  readonly gid: number
  readonly num: number
  readonly op: number
}
export type Config = {
  readonly num: number
  readonly shards: readonly number[]
  readonly groups: Readonly<Record<number, Servers>>
}
export type ConfigResponse = { readonly err: string; readonly config?: Config }

export type ReplicaState = {
  readonly id: number
  readonly state: string
  readonly term: number
  readonly last_applied: number
  readonly commit_index: number
  readonly storage_size: number
}
export type ShardState = { readonly shard_id: number; readonly status: string; readonly keys?: number }
export type KeyServiceState = ReplicaState & {
  readonly address: string
  readonly gid: number
  readonly shards: readonly ShardState[]
}
