/**
 * The takeover of a shared database, and the cost of a further `':memory:'` database, from the built package. A takeover lasts
 * from the kill of the owner, which has written 1,000 keys, until a write of this process resolves.
 *
 *   npm run build && node bench/library-hosts.ts [--rounds 7]
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import type * as Library from '../src/index.ts'
import { summarize } from './reports/rounds.ts'
import { printRows, type Row } from './stores/own-node.ts'

const ENTRY = new URL('../dist/index.js', import.meta.url).href
const OWNER = `
  const { open } = await import(${JSON.stringify(ENTRY)})
  const db = await open({ dataDir: process.argv[1], shared: true })
  await Promise.all(Array.from({ length: 1000 }, (_, key) => db.keys.set(key, 'x'.repeat(100))))
  console.log('ready')`

const { values } = parseArgs({ options: { rounds: { type: 'string', default: '7' } } })
const { open } = (await import(ENTRY)) as typeof Library
const root = mkdtempSync(join(tmpdir(), 'holdfast-hosts-'))
const temporary = mkdtempSync(join(root, 'tmp-'))
process.env['TMPDIR'] = temporary

async function takeOver(): Promise<number> {
  const dataDir = join(root, 'shared')
  using owner = spawn(process.execPath, ['--input-type=module', '-e', OWNER, dataDir], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  await once(owner.stdout, 'data')
  await using db = await open({ dataDir, shared: true })
  await db.keys.increment('counter')
  const startMs = performance.now()
  owner.kill('SIGKILL')
  await once(owner, 'exit')
  await db.keys.increment('counter')
  return performance.now() - startMs
}

async function openTemporary(): Promise<{ readonly wallMs: number; readonly diskKib: number }> {
  const startMs = performance.now()
  await using db = await open({ dataDir: ':memory:' })
  await db.keys.set('key', 'value')
  const wallMs = performance.now() - startMs
  const rows = await db.collections.create('rows', { dimension: 2 })
  await rows.insert([{ id: 1, vector: [1, 2] }])
  return {
    wallMs,
    diskKib: Number.parseInt(execFileSync('du', ['-sk', temporary], { encoding: 'utf8' }), 10),
  }
}

function rowOf(name: string, aim: string, unit: string, samples: readonly number[]): Row {
  const { median, min, max } = summarize(samples.map(Math.round))
  return [name, aim, `${median} ${unit} (${min} to ${max})`]
}

try {
  await openTemporary()
  const [takeovers, openings, sizes]: [number[], number[], number[]] = [[], [], []]
  for (let round = 0; round < Number(values.rounds); round++) {
    const { wallMs, diskKib } = await openTemporary()
    openings.push(wallMs)
    sizes.push(diskKib)
    takeovers.push(await takeOver())
  }
  printRows([
    rowOf('takeover of a shared database', '≤ 1,500 ms', 'ms', takeovers),
    rowOf("':memory:' database after a closed one, until its first write", '≤ 300 ms', 'ms', openings),
    rowOf('its disk space, with one key and one row', '≤ 5 MB', 'KiB', sizes),
  ])
} finally {
  rmSync(root, { recursive: true, force: true })
}
