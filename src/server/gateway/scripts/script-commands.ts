/**
 * Evaluates the commands that need Lua: EVAL, FCALL and their variants, SCRIPT LOAD, FUNCTION LOAD and
 * FUNCTION RESTORE.
 *
 * The group that serves `SCRIPT_SLOT` stores all scripts and functions. Its own leader reads them from the batch's
 * state. The leader of another group asks it, and trusts that a script is still cached for `RECHECK_MS`.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import type { Clock } from '../../../env/clock.ts'
import type { LuaCode, LuaJob } from '../../../env/lua.ts'
import type { ScriptCaller } from '../../../state/keys/command.ts'
import { NOT_AN_INTEGER } from '../../../state/keys/errors.ts'
import { KeyPlaceCache } from '../../../state/keys/key-places.ts'
import { type ErrorReply, error, isError, type Reply } from '../../../state/keys/reply.ts'
import { readFunctionDump } from '../../../state/keys/script/function-dump.ts'
import type { LoadedLibrary, LoadPolicy } from '../../../state/keys/script/function-store.ts'
import { markerKey } from '../../../state/keys/script/script-cache.ts'
import { ScriptStep } from '../../../state/keys/script/script-commands.ts'
import { badUse, declaredKeys, SCRIPT_SLOT, SHA_CHARACTERS } from '../../../state/keys/script/script-names.ts'
import { stepSeed } from '../../../state/keys/transactions/execute-transaction.ts'
import type { BatchState } from './batch-state.ts'
import type { Effects } from './effects.ts'
import type { LuaRunner } from './lua-runner.ts'
import { type Ownership, ScriptCalls } from './script-calls.ts'
import { type ScriptDenial, ScriptPermissions } from './script-permissions.ts'
import {
  type LibraryCode,
  parseLibrary,
  parseScript,
  SCRIPT_FLAGS,
  type Script,
  SOURCE_BYTES_MAX,
  SourceCache,
  shaOf,
} from './script-source.ts'

const RECHECK_MS = 1_000
const NO_SCRIPT = error('NOSCRIPT No matching script. Please use EVAL.')
const NO_FUNCTION = error('ERR Function not found')
const WRITES_IN_READ_ONLY = error('ERR Can not execute a script with write flag using *_ro command.')
const BAD_KEY_COUNT = error('ERR Bad number of keys provided')
const BAD_POLICY = error('ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.')

/** Where one command is evaluated. */
export type Evaluation = {
  readonly state: BatchState
  readonly effects: Effects
  readonly ownership: Ownership
  readonly database: number
  readonly caller: ScriptCaller | undefined
  /** Replies from the group that stores the functions, shared by the batch. */
  readonly functions: Map<ByteString, Reply>
}

/** Sends a command to the group that serves `SCRIPT_SLOT`. A failure is an error reply. */
export type AskScriptGroup = (args: readonly ByteString[]) => Promise<Reply>

type CachedScript = Script & { confirmedMs: number; marker?: ByteString }
type Registered = readonly [name: string, description: ByteString | null, flags: readonly string[]]
type Callee = { readonly code: LuaCode; readonly flags: readonly string[] | null; readonly name?: string }

export class ScriptCommands {
  readonly keyPlaces: KeyPlaceCache = new KeyPlaceCache()
  readonly #runner: LuaRunner
  readonly #clock: Clock
  readonly #askScriptGroup: AskScriptGroup
  readonly #onDenied: (denied: ScriptDenial) => void
  readonly #permissions = new ScriptPermissions()
  readonly #scripts = new SourceCache<CachedScript>()
  readonly #libraries = new SourceCache<LibraryCode>()

  constructor(
    runner: LuaRunner,
    clock: Clock,
    askScriptGroup: AskScriptGroup,
    onDenied: (denied: ScriptDenial) => void,
  ) {
    this.#runner = runner
    this.#clock = clock
    this.#askScriptGroup = askScriptGroup
    this.#onDenied = onDenied
  }

  async evaluate(at: Evaluation, args: readonly ByteString[]): Promise<Reply> {
    const [name = '', target = ''] = args
    if (name === 'function|load') return this.#loadFunction(at, args)
    if (name === 'function|restore') return this.#restoreFunctions(at, args)
    if (name === 'script|load') {
      const script = await this.#storeScript(at, args[2] as ByteString)
      return 'kind' in script ? script : script.code.sha
    }
    const isFunction = name.startsWith('fcall')
    const keys = declaredKeys(args) ?? (isFunction ? BAD_KEY_COUNT : NOT_AN_INTEGER)
    const isBySha = name.startsWith('evalsha')
    if (isBySha && target.length !== SHA_CHARACTERS) return NO_SCRIPT
    // Redis looks a function up before it checks the number of keys, and a script after.
    if ('kind' in keys && !isFunction) return keys
    const callee = await (isFunction
      ? this.#findFunction(at, target)
      : isBySha
        ? (this.#storedScript(at, target) ?? this.#findScript(at, target.toLowerCase()))
        : this.#storeScript(at, target))
    if ('kind' in callee) return callee
    if ('kind' in keys) return keys
    const isReadOnly = callee.flags?.includes('no-writes') ?? name.endsWith('_ro')
    if (name.endsWith('_ro') && !isReadOnly) return WRITES_IN_READ_ONLY
    const seed = stepSeed(~at.effects.context.seed, at.effects.count)
    const { code } = callee
    const rest = args.slice(3 + keys.length)
    const job: LuaJob =
      callee.name === undefined
        ? { kind: 'eval', code, keys, args: rest, seed }
        : { kind: 'fcall', name: callee.name, code, keys, args: rest, seed }
    return this.#run(at, job, isReadOnly)
  }

  async #run(
    { state, effects, ownership, database, caller }: Evaluation,
    job: LuaJob,
    isReadOnly: boolean,
  ): Promise<Reply> {
    const check = this.#permissions.checkOf(caller)
    const begin = (): ScriptCalls =>
      new ScriptCalls({ effects: effects.fork(), state, ownership, database }, isReadOnly, check)
    const { reply, calls } = await this.#runner.run(job, state, begin)
    if (calls !== null) effects.absorb(calls.effects)
    for (const denied of calls?.denials ?? []) this.#onDenied(denied)
    return reply
  }

  async #ask({ state, effects, ownership }: Evaluation, args: readonly ByteString[]): Promise<Reply> {
    if (ownership.hasSlot(SCRIPT_SLOT)) return state.settle(() => effects.execute(args, 0))
    const reply = await this.#askScriptGroup(args)
    state.resume()
    return reply
  }

  async #storeScript(at: Evaluation, source: ByteString): Promise<Callee | ErrorReply> {
    const sha = shaOf(source)
    const cached = this.#scripts.get(sha)
    if (cached !== undefined && this.#isTrusted(at, cached)) return cached
    const script = cached ?? parseScript(sha, source)
    if ('kind' in script) return script
    const problem =
      cached === undefined ? await this.#run(at, { kind: 'compile', code: script.code }, true) : null
    if (isError(problem)) return problem
    const stored = await this.#ask(at, [ScriptStep.putScript, sha, source])
    if (isError(stored)) return stored
    return cached ?? this.#scripts.add({ ...script, confirmedMs: this.#clock.monotonicMs() })
  }

  /**
   * The fast path of `#findScript`, for a script whose source and marker are both in memory. A group with a scope takes the
   * slow path, because it may be moving `SCRIPT_SLOT`.
   */
  #storedScript({ effects, ownership }: Evaluation, sha: string): Callee | null {
    const cached = this.#scripts.get(sha)
    if (cached === undefined || effects.context.scope !== '' || !ownership.hasSlot(SCRIPT_SLOT)) return null
    cached.marker ??= markerKey(cached.code.sha)
    return typeof effects.staged.get(cached.marker) === 'string' ? cached : null
  }

  async #findScript(at: Evaluation, sha: string): Promise<Callee | ErrorReply> {
    if (!/^[\da-f]{40}$/.test(sha)) return NO_SCRIPT
    const cached = this.#scripts.get(sha)
    if (cached !== undefined && this.#isTrusted(at, cached)) return cached
    const reply = await this.#ask(at, cached === undefined ? [ScriptStep.getScript, sha] : existsCommand(sha))
    if (isError(reply)) return reply
    if (cached !== undefined) return isMissing(reply) ? NO_SCRIPT : cached
    if (typeof reply !== 'string') return NO_SCRIPT
    const script = parseScript(sha, reply)
    return 'kind' in script
      ? script
      : this.#scripts.add({ ...script, confirmedMs: this.#clock.monotonicMs() })
  }

  /**
   * Whether the cached script may be used without a lookup. It is revalidated in the background, so a group keeps running
   * its scripts while the group that stores them is down.
   */
  #isTrusted({ ownership }: Evaluation, script: CachedScript): boolean {
    if (ownership.hasSlot(SCRIPT_SLOT)) return false
    const nowMs = this.#clock.monotonicMs()
    if (nowMs - script.confirmedMs < RECHECK_MS) return true
    script.confirmedMs = nowMs
    void this.#askScriptGroup(existsCommand(script.code.sha)).then((reply) => {
      if (isMissing(reply)) this.#scripts.delete(script.code.sha)
    })
    return true
  }

  async #findFunction(at: Evaluation, wanted: ByteString): Promise<Callee | ErrorReply> {
    const found = at.functions.get(wanted) ?? (await this.#ask(at, [ScriptStep.findFunction, wanted]))
    if (!at.ownership.hasSlot(SCRIPT_SLOT)) at.functions.set(wanted, found)
    if (found === null || isError(found)) return found ?? NO_FUNCTION
    const [sha, name, ...flags] = found as readonly [string, string, ...string[]]
    const cached = this.#libraries.get(sha)
    if (cached !== undefined) return { code: cached.code, name, flags }
    const source = await this.#ask(at, [ScriptStep.getLibrary, sha])
    if (isError(source)) return source
    if (typeof source !== 'string') {
      // The library was replaced between the two reads.
      assert(at.functions.delete(wanted), 'the function index names a library that is not stored')
      return this.#findFunction(at, wanted)
    }
    const library = parseLibrary(sha, source)
    return 'kind' in library ? library : { code: this.#libraries.add(library).code, name, flags }
  }

  async #loadFunction(at: Evaluation, args: readonly ByteString[]): Promise<Reply> {
    const unknown = args.slice(2, -1).find((option) => option.toLowerCase() !== 'replace')
    if (unknown !== undefined) return error(`ERR Unknown option given: ${unknown}`)
    const library = await this.#register(at, args.at(-1) as ByteString)
    if ('kind' in library) return library
    const reply = await this.#putLibraries(at, [library], args.length > 3 ? 'replace' : 'append')
    return isError(reply) ? reply : library.name
  }

  async #restoreFunctions(at: Evaluation, args: readonly ByteString[]): Promise<Reply> {
    const policy = args[3]?.toLowerCase() ?? 'append'
    if (args.length > 4) return badUse(args)
    if (policy !== 'append' && policy !== 'replace' && policy !== 'flush') return BAD_POLICY
    const sources = readFunctionDump(args[2] as ByteString, SOURCE_BYTES_MAX)
    if ('kind' in sources) return sources
    const libraries: LoadedLibrary[] = []
    for (const source of sources) {
      const library = await this.#register(at, source)
      if ('kind' in library) return library
      libraries.push(library)
      if (at.state.isSliceOver) await at.state.yieldLoop()
    }
    return this.#putLibraries(at, libraries, policy)
  }

  #putLibraries(at: Evaluation, libraries: readonly LoadedLibrary[], policy: LoadPolicy): Promise<Reply> {
    return this.#ask(at, [ScriptStep.putLibraries, policy, JSON.stringify(libraries)])
  }

  /** Runs a library's body to learn its functions. */
  async #register(at: Evaluation, source: ByteString): Promise<LoadedLibrary | ErrorReply> {
    const library = parseLibrary(shaOf(source), source)
    if ('kind' in library) return library
    const reply = await this.#run(at, { kind: 'register', code: library.code }, true)
    if (isError(reply)) return reply
    const functions = (reply as readonly Registered[]).map(([name, description, flags]) => ({
      name,
      description,
      flags: SCRIPT_FLAGS.filter((flag) => flags.includes(flag)),
    }))
    if (functions.length === 0) return error('ERR No functions registered')
    return { name: library.name, sha: library.code.sha, functions, source }
  }
}

function existsCommand(sha: string): readonly ByteString[] {
  return ['script|exists', 'exists', sha]
}

function isMissing(existsReply: Reply): boolean {
  return Array.isArray(existsReply) && existsReply[0] === 0
}
