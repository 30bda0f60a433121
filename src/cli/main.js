#!/usr/bin/env node
/**
 * Entry point of every `holdfast` command. It is plain JavaScript for two reasons. TypeScript loaded before the compile
 * cache is enabled needs a compiler that holds 50 MiB for the life of the process. And an unsupported Node.js must get
 * as far as the version check, so this file uses no syntax or named import that Node.js 12 lacks.
 */
import nodeModule from 'node:module'
import { fileURLToPath } from 'node:url'
import { findNodeProblem, findPlatformProblem } from '../runtime/platform-check.js'
import { ALLOCATOR, YOUNG_SPACE } from '../runtime/process-settings.js'

/** Commands that load RocksDB. The others also work on hosts that cannot run a node. */
const STORAGE_COMMANDS = /^(start|demo|backup restore|cluster unsafe-recover)\b/

function exitOn(problem) {
  if (problem === null) return
  process.stderr.write(`${problem}\n`)
  process.exit(1)
}

exitOn(findNodeProblem())

// The allocator's and V8's settings are read only at process start, so the process re-executes itself, keeping its pid and standard streams.
const isNode = process.platform === 'linux' && process.argv[2] === 'start' && process.send === undefined
// Do not re-execute under the profiler: its timer survives execve, and its signal would kill the new process.
const isProfiled = process.execArgv.includes('--cpu-prof') || /--cpu-prof/.test(process.env.NODE_OPTIONS)
if (isNode && !isProfiled && process.env.MALLOC_ARENA_MAX === undefined) {
  const command = [process.execPath, YOUNG_SPACE, ...process.execArgv, ...process.argv.slice(1)]
  try {
    process.execve(process.execPath, command, { ...ALLOCATOR, ...process.env })
  } catch {
    // Where execve is not permitted, the node still works and uses more memory.
  }
}

// Keep the compile cache inside the package, where other users cannot plant code. If the directory is read-only, nothing is
// cached.
const directory = fileURLToPath(new URL('../../node_modules/.cache/holdfast', import.meta.url))
nodeModule.enableCompileCache(directory)
// Worker threads and child processes read the variable when they start.
process.env.NODE_COMPILE_CACHE = process.env.NODE_COMPILE_CACHE || directory

if (STORAGE_COMMANDS.test(process.argv.slice(2).join(' '))) exitOn(findPlatformProblem())

// process.ts exits explicitly. If the event loop drains before that, the command did not finish.
process.exitCode = 1
void import('./process.ts')
