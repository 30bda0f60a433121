/**
 * Runs the library cases of calls.ts through `open()`, in one cgroup with the calling application. It works on a copy of a directory
 * that `calls.ts --filled` has written.
 *
 *   node test/faults/memory-limit/embedded.ts --filled DIRECTORY [--limit-mib 512] [--only REGEXP]
 */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { open } from '../../../src/index.ts'
import { createMemoryCgroup } from '../../support/memory-cgroup.ts'
import { CASES, type Caller } from './call-cases.ts'
import { MIB } from './limited-cluster.ts'
import { runCase } from './run-case.ts'

/** The application itself has no memory for eight of the largest arguments of these cases. */
const LARGE_ARGUMENTS = /small rows|by IDs|of keys|SET$/
/** A server's budget exceeds that of an embedded node, which therefore may refuse even one more loaded row. */
const ADDS_ROWS = /update|transaction/

const { values } = parseArgs({
  options: {
    filled: { type: 'string' },
    'limit-mib': { type: 'string', default: '512' },
    only: { type: 'string', default: '' },
    open: { type: 'string' },
  },
})

async function runApplication(directory: string): Promise<void> {
  const db = await open({ dataDir: directory })
  for (const name of ['nested', 'documents', 'rows']) await db.tables.get(name).count()
  const callers = Array.from({ length: 8 }, (_, number) => ({ number, db }) as unknown as Caller)
  const usedBytes = (): number =>
    1024 * Number(/RssAnon:\s*(\d+)/.exec(readFileSync('/proc/self/status', 'utf8'))?.[1])
  for (const [name, [min, max, call]] of Object.entries(CASES)) {
    if (!name.startsWith('library') || !new RegExp(values.only).test(name)) continue
    console.log(`${Math.round(performance.now() / 1_000)} s, ${name}`)
    await runCase(
      usedBytes,
      callers,
      [min, LARGE_ARGUMENTS.test(name) ? min : max, call],
      !ADDS_ROWS.test(name),
    ).catch((error: unknown) => {
      console.log(`FAILED: ${String(error)}`)
      process.exitCode = 1
    })
  }
  await db.close()
}

if (values.open === undefined) {
  const directory = mkdtempSync(join(tmpdir(), 'holdfast-embedded-'))
  const cgroup = createMemoryCgroup(Number(values['limit-mib']) * MIB)
  try {
    cpSync(values.filled ?? assert.fail('--filled is required'), directory, { recursive: true })
    const [shell, ...args] = [...cgroup.launcher, ...process.argv, '--open', directory]
    const { status } = spawnSync(shell, args, { stdio: 'inherit' })
    assert.equal(status, 0, `the application failed; OOM kills: ${cgroup.oomKills()}`)
    console.log('passed with no OOM kill')
  } finally {
    cgroup.remove()
    rmSync(directory, { recursive: true, force: true })
  }
} else await runApplication(values.open)
