/** The support for tests with a memory limit. A host has one cgroup version, so plain files stand in for v2. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { createMemoryCgroup, findParentCgroup } from '../../support/memory-cgroup.ts'
import { temporaryDirectory } from '../holdfast-process.ts'

test('a v2 cgroup is created under the nearest ancestor that enables the memory controller', async (t) => {
  const mount = await temporaryDirectory(t)
  const find = () => findParentCgroup(mount, '0::/slice/scope\n')
  mkdirSync(join(mount, 'slice/scope'), { recursive: true })
  writeFileSync(join(mount, 'slice/scope/cgroup.subtree_control'), '\n')
  assert.equal(find(), null)
  for (const path of ['', 'slice']) writeFileSync(join(mount, path, 'cgroup.subtree_control'), 'cpu memory\n')
  const cgroup = createMemoryCgroup(4_096, find())
  const directory = globSync(join(mount, 'slice/holdfast-*'))[0] ?? assert.fail()
  assert.equal(readFileSync(join(directory, 'memory.max'), 'utf8'), '4096')
  writeFileSync(join(directory, 'memory.peak'), '300\n')
  writeFileSync(join(directory, 'memory.stat'), 'anon 200\nfile 100\nanon_thp 0\n')
  writeFileSync(join(directory, 'memory.events'), 'oom 2\noom_kill 1\n')
  assert.deepEqual([cgroup.peakBytes(), cgroup.anonymousBytes(), cgroup.oomKills()], [300, 200, 1])
})

test('without root, the memory drill exits with the status of a skip', () => {
  const drill = join(import.meta.dirname, '../../faults/memory-limit/drill.ts')
  const withoutRoot = '--import=data:text/javascript,process.getuid = () => 1000'
  const { status, stdout } = spawnSync(process.execPath, [withoutRoot, drill], { encoding: 'utf8' })
  assert.match(stdout, /^SKIPPED/)
  assert.equal(status, 77)
})
