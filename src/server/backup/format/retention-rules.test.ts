import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimRandom } from '../../../../sim/world/random.ts'
import type { Run } from '../objects/run-records.ts'
import type { Manifest, Verification } from './manifest.ts'
import { chooseExpired, lastGood, longestKeepMs, manifestsOf, type StoredBackup } from './retention-rules.ts'

function run(id: string, storedBytes = 100): Run {
  return { id, list: '', pieces: 1, records: 1, plainBytes: 1, storedBytes }
}

function backup(
  madeMs: number,
  runs: readonly string[],
  verified: Verification = 'new',
  period: Pick<Manifest, 'keepMs' | 'site'> = { keepMs: 0, site: 'a' },
): StoredBackup {
  const groups = [{ group: 1, applied: '', digest: '', records: 1, runs: runs.map((id) => run(id)) }]
  const about = {
    name: `b${madeMs}`,
    madeMs,
    fullMs: 0,
    clusterId: '',
    nodeId: '',
    version: '',
    keyCheck: null,
  }
  return { name: about.name, madeMs, manifest: { ...about, ...period, verified, groups } satisfies Manifest }
}

test('old backups expire, except the newest verified one and the newest that shares no run with it', () => {
  const backups = [
    backup(1, ['a']),
    backup(2, ['a', 'b']),
    backup(3, ['c']),
    backup(4, ['c', 'd']),
    backup(5, ['e'], 'none'),
  ]
  assert.deepEqual(chooseExpired(backups, 100, 10), ['b1', 'b3', 'b5'])
  assert.deepEqual(chooseExpired(backups, 100, 96), ['b1', 'b3'])
  assert.deepEqual(chooseExpired(backups, 100, 99), [])
})

test('a shorter retention period applies to earlier backups only at their own site', () => {
  const backups = [10, 20, 60, 70, 80, 90].map((madeMs) =>
    backup(madeMs, [`${madeMs}`], 'new', { keepMs: madeMs <= 60 ? 50 : 1, site: 'a' }),
  )
  assert.deepEqual(chooseExpired(backups, 100, 1, false, ['b', 'a']), ['b10', 'b20', 'b60', 'b70'])
  assert.deepEqual(chooseExpired(backups, 100, 1), ['b10', 'b70'])
  assert.deepEqual(chooseExpired(backups, 111, 1), ['b10', 'b20', 'b60', 'b70'])
  assert.deepEqual(
    [100, 111].map((nowMs) => longestKeepMs(manifestsOf(backups, ''), nowMs, 1, ['b'])),
    [50, 1],
  )
})

test('a backup that records no retention period is kept for a week, except at the first recorded site', () => {
  const backups = [backup(0, ['a'], 'new', {}), backup(1, ['b']), backup(2, ['c'])]
  assert.deepEqual(chooseExpired(backups, 9, 1, false, ['a']), ['b0'])
  assert.deepEqual(chooseExpired(backups, 7 * 86_400_000, 1), [])
  assert.deepEqual(chooseExpired(backups, 7 * 86_400_000 + 1, 1), ['b0'])
})

test('the newest backups are kept even if none was verified, and an unreadable one is not protected', () => {
  const unread = { name: 'b9', madeMs: 9, manifest: null }
  const backups = [backup(1, ['a'], 'none'), backup(2, ['b'], 'none'), backup(3, ['b', 'c'], 'none'), unread]
  assert.deepEqual(chooseExpired(backups, 100, 10), ['b2', 'b9'])
})

test('random histories always keep a good backup, and an independent one if one existed', () => {
  const random = createSimRandom('retention')
  for (let round = 0; round < 500; round++) {
    const backups: StoredBackup[] = []
    let runs: string[] = []
    for (let madeMs = 1; madeMs <= random.between(1, 12); madeMs++) {
      runs = random.chance(0.3) ? [`${madeMs}`] : [...runs, `${madeMs}`]
      backups.push(backup(madeMs, runs, random.pick(['new', 'all', 'none'])))
    }
    const gone = chooseExpired(random.shuffle(backups), 1_000, random.below(1_000))
    const isGood = ({ manifest }: StoredBackup): boolean => manifest?.verified !== 'none'
    const left = backups.filter(({ name }) => !gone.includes(name))
    assert.equal(left.some(isGood), backups.some(isGood))
    assert(left.length > 0)
    assert.deepEqual([...lastGood(left)].sort(), [...lastGood(backups)].sort())
  }
})
