/**
 * A Lua 5.1 runtime with Redis' scripting API. It runs on a group's leader before a command is logged, so applying a log
 * entry never depends on it (docs/internals/design/scripts.md).
 */
import type { ByteString } from '../base/bytes.ts'

/** A value passed between Lua and Redis commands. It has the shape of a command's reply. */
export type LuaValue =
  | ByteString
  | number
  | bigint
  | null
  | readonly LuaValue[]
  | { readonly kind: 'status'; readonly text: string }
  | { readonly kind: 'error'; readonly text: string }
  | { readonly kind: 'double'; readonly text: string }
  | { readonly kind: 'boolean'; readonly value: boolean }
  | { readonly kind: 'map'; readonly entries: readonly (readonly [LuaValue, LuaValue])[] }
  | { readonly kind: 'nestedMap'; readonly entries: readonly (readonly [LuaValue, LuaValue])[] }
  | { readonly kind: 'pairs'; readonly entries: readonly (readonly [LuaValue, LuaValue])[] }
  | { readonly kind: 'set'; readonly members: readonly LuaValue[] }
  | { readonly kind: 'verbatim'; readonly format: 'txt' | 'mkd'; readonly text: ByteString }
  | { readonly kind: 'nilArray' }

/** The runtime caches compiled code by `sha`. */
export type LuaCode = { readonly sha: string; readonly source: ByteString }

type Invocation = {
  readonly code: LuaCode
  readonly keys: readonly ByteString[]
  readonly args: readonly ByteString[]
  /** Seeds `math.random`. */
  readonly seed: number
}

export type LuaJob =
  /** Replies null, or the syntax error. */
  | { readonly kind: 'compile'; readonly code: LuaCode }
  /** Runs a function library's body. Replies with `[name, description, flags]` for each function. */
  | { readonly kind: 'register'; readonly code: LuaCode }
  | ({ readonly kind: 'eval' } & Invocation)
  | ({ readonly kind: 'fcall'; readonly name: string } & Invocation)

/** `redis.acl_check_cmd` calls the host with this name before its arguments. The reply is 1, 0 or an error. */
export const ACL_CHECK_CALL = 'holdfast.acl.check'

/** `call` executes `redis.call`. `log` levels are those of `redis.log`: 0 (debug) to 3 (warning). */
export type LuaHost<Result> = {
  readonly call: (args: ByteString[]) => Result
  readonly log: (level: number, message: ByteString) => void
}

export type LuaOutcome =
  /** Includes the errors that the script raised. */
  | { readonly kind: 'reply'; readonly reply: LuaValue }
  /** The host interrupted the script, or the script exceeded its budget. */
  | { readonly kind: 'stopped' }
  /** The interpreter trapped, for example on a stack overflow, and was replaced. */
  | { readonly kind: 'crashed'; readonly reason: string }

/** `call` returns a promise only if it has to wait. */
export type BackgroundHost = LuaHost<LuaValue | Promise<LuaValue>>
export type BackgroundJob = {
  readonly outcome: Promise<LuaOutcome>
  stop(): void
  /** The CPU time that the job itself has used. Absent if the runtime cannot measure it. */
  readonly cpuMs?: () => number
}

export interface LuaRuntime {
  /**
   * Runs the job on the caller's thread for a few milliseconds at most. If `host.call` returns undefined, the job is
   * interrupted.
   */
  run(job: LuaJob, host: LuaHost<LuaValue | undefined>): LuaOutcome
  /** Runs without blocking the event loop, until the job ends or is stopped. */
  runInBackground(job: LuaJob, host: BackgroundHost): BackgroundJob
}
