/**
 * The scripting commands of the state machine. Those that need Lua have a row for routing and COMMAND only: the
 * leader replaces them with their effects (server/gateway/scripts), which may include the `holdfast.` commands here.
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { CommandFlag } from '../command-info.ts'
import type { KvCommandSpec, KvExecutor } from '../command-spec.ts'
import { matchesGlob } from '../keyspace/glob.ts'
import { error, type MapReply, type Reply, status } from '../reply.ts'
import type { KvTransaction } from '../transaction.ts'
import { dumpFunctions } from './function-dump.ts'
import {
  deleteLibrary,
  type Library,
  type LoadedLibrary,
  type LoadPolicy,
  librarySource,
  loadLibraries,
  readLibraries,
} from './function-store.ts'
import { flushScripts, hasScript, putScript, scriptSource } from './script-cache.ts'
import { badUse, declaredKeys, SHA_CHARACTERS } from './script-names.ts'

/** Internal commands that only the leader issues. Clients cannot call them. */
export const ScriptStep = {
  /** `sha source` */
  putScript: 'holdfast.script.put',
  /** `sha`: replies with the source or nil. */
  getScript: 'holdfast.script.get',
  /** `policy libraries`, the latter as JSON. */
  putLibraries: 'holdfast.library.put',
  /** `sha`: replies with the source or nil. */
  getLibrary: 'holdfast.library.get',
  /** `name`: replies with the library's SHA-1, the function's exact name and its flags, or nil. */
  findFunction: 'holdfast.function.find',
} as const

const NOT_EVALUATED = error('ERR this node has no Lua runtime')

function spec(
  name: string,
  arity: number,
  flags: readonly CommandFlag[],
  [since, summary]: readonly [since: string, summary: string],
  execute: KvExecutor = () => NOT_EVALUATED,
): KvCommandSpec {
  const docs = { summary, since, group: 'scripting', complexity: 'Depends on the scripts.' } as const
  const info = {
    name,
    arity,
    flags: [...flags, 'noscript' as const],
    keys: null,
    categories: ['@scripting'],
    docs,
  }
  return { info, execute }
}

function invocation(name: string, since: string, summary: string): KvCommandSpec {
  const flags: CommandFlag[] = ['stale', 'skip_monitor', 'no_mandatory_keys']
  const row = spec(name, -3, name.endsWith('_ro') ? ['readonly', ...flags] : flags, [since, summary])
  const findKeys = (args: readonly ByteString[]): readonly ByteString[] => {
    const keys = declaredKeys(args)
    return keys === null || 'kind' in keys ? [] : keys
  }
  return { ...row, info: { ...row.info, findKeys } }
}

function step(
  name: string,
  arity: number,
  flags: readonly CommandFlag[],
  execute: KvExecutor,
): KvCommandSpec {
  return spec(name, arity, flags, ['7.0.0', 'Internal.'], execute)
}

function flush(container: string, execute: KvExecutor): KvExecutor {
  return (transaction, args) => {
    if (
      container === 'FUNCTION' &&
      args.length > 3 &&
      transaction.machineVersion >= FEATURE_VERSIONS.flushArity
    )
      return badUse(args)
    return args.length === 2 || (args.length === 3 && /^a?sync$/i.test(args[2] as ByteString))
      ? execute(transaction, args)
      : error(`ERR ${container} FLUSH only support${container === 'SCRIPT' ? '' : 's'} SYNC|ASYNC option`)
  }
}

function map(fields: Readonly<Record<string, Reply>>): MapReply {
  return { kind: 'map', entries: Object.entries(fields) }
}

function scriptsExist(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  const found = args
    .slice(2)
    .map((sha) => sha.length === SHA_CHARACTERS && hasScript(transaction, sha.toLowerCase()))
  return found.includes(undefined) ? undefined : found.map(Number)
}

function findFunction(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  const libraries = readLibraries(transaction)
  const wanted = (args[1] as ByteString).toLowerCase()
  for (const { sha, functions } of libraries ?? []) {
    const found = functions.find(({ name }) => name.toLowerCase() === wanted)
    if (found !== undefined) return [sha, found.name, ...found.flags]
  }
  return libraries === undefined ? undefined : null
}

function sourcesOf(transaction: KvTransaction, libraries: readonly Library[]): ByteString[] | undefined {
  const sources = libraries.map(({ sha }) => librarySource(transaction, sha))
  assert(!sources.includes(null), 'the function index names a library that is not stored')
  return sources.includes(undefined) ? undefined : (sources as ByteString[])
}

function listFunctions(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  let pattern: ByteString | undefined
  let hasCode = false
  for (let at = 2; at < args.length; at++) {
    const option = (args[at] as ByteString).toLowerCase()
    if (option === 'withcode' && !hasCode) hasCode = true
    else if (option !== 'libraryname' || pattern !== undefined)
      return error(`ERR Unknown argument ${args[at]}`)
    else if (++at < args.length) pattern = args[at]
    else return error('ERR library name argument was not given')
  }
  const glob = (pattern ?? '*').toLowerCase()
  const libraries = readLibraries(transaction)?.filter(({ name }) => matchesGlob(glob, name.toLowerCase()))
  const sources = libraries !== undefined && hasCode ? sourcesOf(transaction, libraries) : []
  if (sources === undefined) return undefined
  return libraries?.map((library, at) =>
    map({
      library_name: library.name,
      engine: 'LUA',
      functions: library.functions.map(({ name, description, flags }) =>
        map({ name, description, flags: { kind: 'set', members: flags.map(status) } }),
      ),
      ...(hasCode ? { library_code: sources[at] as ByteString } : {}),
    }),
  )
}

function dumpLibraries(transaction: KvTransaction): Reply | undefined {
  const libraries = readLibraries(transaction)
  const sources = libraries === undefined ? undefined : sourcesOf(transaction, libraries)
  return sources === undefined ? undefined : dumpFunctions(sources)
}

function functionStatistics(transaction: KvTransaction): Reply | undefined {
  const libraries = readLibraries(transaction)
  if (libraries === undefined) return undefined
  const functions = libraries.reduce((sum, library) => sum + library.functions.length, 0)
  const lua = map({ libraries_count: libraries.length, functions_count: functions })
  return map({ running_script: null, engines: map({ LUA: lua }) })
}

export const SCRIPT_COMMANDS: readonly KvCommandSpec[] = [
  invocation('eval', '2.6.0', 'Runs a Lua script atomically.'),
  invocation('eval_ro', '7.0.0', 'Runs a Lua script that may not write.'),
  invocation('evalsha', '2.6.0', 'Runs a cached Lua script by its SHA-1.'),
  invocation('evalsha_ro', '7.0.0', 'Runs a cached Lua script that may not write.'),
  invocation('fcall', '7.0.0', 'Calls a function atomically.'),
  invocation('fcall_ro', '7.0.0', 'Calls a function that has the no-writes flag.'),
  spec('script|load', 3, ['stale'], ['2.6.0', "Adds a script to the cluster's cache."]),
  spec('script|exists', -3, [], ['2.6.0', 'Returns whether each script is cached.'], scriptsExist),
  spec('script|flush', -2, [], ['2.6.0', 'Empties the script cache.'], flush('SCRIPT', flushScripts)),
  spec('function|load', -3, ['write', 'denyoom'], ['7.0.0', 'Creates or replaces a library.']),
  spec('function|restore', -3, ['write', 'denyoom'], ['7.0.0', 'Loads libraries from a dump.']),
  spec('function|list', -2, [], ['7.0.0', 'Describes the libraries.'], listFunctions),
  spec('function|dump', 2, [], ['7.0.0', 'Serializes all libraries.'], dumpLibraries),
  spec(
    'function|stats',
    2,
    ['allow_busy'],
    ['7.0.0', 'Counts the libraries and functions.'],
    functionStatistics,
  ),
  spec('function|delete', 3, ['write'], ['7.0.0', 'Deletes a library.'], (transaction, args) =>
    deleteLibrary(transaction, args[2] as ByteString),
  ),
  spec(
    'function|flush',
    -2,
    ['write'],
    ['7.0.0', 'Deletes all libraries.'],
    flush('FUNCTION', (transaction) => loadLibraries(transaction, [], 'flush')),
  ),
  step(ScriptStep.putScript, 3, ['write'], (transaction, [, sha = '', source = '']) =>
    putScript(transaction, sha, source),
  ),
  step(ScriptStep.getScript, 2, [], (transaction, [, sha = '']) => scriptSource(transaction, sha)),
  step(ScriptStep.putLibraries, 3, ['write'], (transaction, [, policy, libraries = '']) =>
    loadLibraries(transaction, JSON.parse(libraries) as LoadedLibrary[], policy as LoadPolicy),
  ),
  step(ScriptStep.getLibrary, 2, [], (transaction, [, sha = '']) => librarySource(transaction, sha)),
  step(ScriptStep.findFunction, 2, [], findFunction),
]
