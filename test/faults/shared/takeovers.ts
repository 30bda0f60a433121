/**
 * Four processes increment counters, insert rows and complete jobs in a shared directory, while its owner is killed and replaced.
 *
 *   node test/faults/shared/takeovers.ts [--kills 20]
 */
import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { findHolder } from '../../../src/env-node/locks/directory-lock.ts'
import { open } from '../../../src/index.ts'
import { Member } from './members.ts'

const PROCESSES = 4
/** The rounds that every process completes under each owner. */
const ROUNDS = 5

export async function runTakeovers(dataDir: string, kills: number): Promise<object> {
  await using stack = new AsyncDisposableStack()
  const start = (): Member => stack.use(new Member(dataDir)).send('load')
  const live = Array.from({ length: PROCESSES }, start)
  const killed: Member[] = []
  while (true) {
    await Promise.all(live.map((member) => member.until('acknowledged', member.lines.length + ROUNDS)))
    if (killed.length === kills) break
    const holder = await findHolder(dataDir)
    const owner =
      live.find(({ child }) => child.pid === holder?.processId) ?? assert.fail('no member owns the node')
    // Vary the phase of the owner's round in which it dies.
    await sleep((killed.length * 17) % 100)
    await owner.end('kill')
    killed.push(owner)
    live[live.indexOf(owner)] = start()
  }
  await Promise.all(live.map((member) => member.send('stop').until('stopped')))
  return { kills, ...(await verify(dataDir, [...killed, ...live], kills)) }
}

/** A killed process can leave one round that was applied but not acknowledged. */
async function verify(dataDir: string, members: readonly Member[], kills: number): Promise<object> {
  await using db = await open({ dataDir, shared: true })
  const queue = db.queues.get('jobs')
  let stats = await queue.stats()
  for (; stats.waiting + stats.delayed + stats.active > 0; stats = await queue.stats()) await sleep(100)
  const lines = members.flatMap((member) => member.lines)
  assert.deepEqual(
    lines.filter((line) => line.startsWith('failed')),
    [],
  )
  const rounds = lines.filter((line) => line.startsWith('acknowledged')).map((line) => line.split(' '))
  const counter = Number(await db.keys.get('counter'))
  assert.equal(new Set(rounds.map(([, , value]) => value)).size, rounds.length)
  assert(
    counter >= rounds.length && counter <= rounds.length + kills,
    `${counter} after ${rounds.length} rounds`,
  )
  const done = await db.keys.getFields('done')
  assert.deepEqual(new Set(Object.values(done)), new Set(['1']))
  assert.deepEqual([stats.completed, stats.failed], [Object.keys(done).length, 0])
  const rows: unknown[] = []
  for await (const row of db.tables.get('rows').scan()) rows.push(row['name'])
  const names = new Set(rows)
  assert.equal(names.size, rows.length)
  for (const [, name = ''] of rounds) assert(name in done && names.has(name), `${name} was lost`)
  const leasesLost = lines.filter((line) => line === 'leaseLost').length
  return { acknowledged: rounds.length, counter, jobs: stats.completed, rows: rows.length, leasesLost }
}

if (import.meta.main) {
  const { values } = parseArgs({ options: { kills: { type: 'string', default: '20' } } })
  const dataDir = await mkdtemp(join(tmpdir(), 'holdfast-test-'))
  process.stdout.write(`${JSON.stringify(await runTakeovers(dataDir, Number(values.kills)))}\n`)
  await rm(dataDir, { recursive: true })
}
