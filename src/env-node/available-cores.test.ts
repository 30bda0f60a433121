import assert from 'node:assert/strict'
import { test } from 'node:test'
import { availableCores } from './available-cores.ts'

function coresWith(membership: string, files: Readonly<Record<string, string>>): number {
  const read = (path: string): string =>
    path === '/proc/self/cgroup'
      ? membership
      : (files[path.replaceAll('\\', '/').replace('/sys/fs/cgroup/', '')] ?? '')
  return availableCores(read, 8)
}

test('the lowest quota on the path of a v2 cgroup limits the cores', () => {
  const quotas = (outer: string, inner: string) => ({
    'a/cpu.max': `${outer} 100000\n`,
    'a/b/cpu.max': `${inner} 100000\n`,
  })
  assert.equal(coresWith('0::/a/b\n', quotas('max', 'max')), 8)
  assert.equal(coresWith('0::/a/b\n', quotas('max', '50000')), 0.5)
  assert.equal(coresWith('0::/a/b\n', quotas('150000', '400000')), 1.5)
  assert.equal(coresWith('0::/a/b\n', quotas('1600000', 'max')), 8)
})

test('a v1 quota counts, also in a container that mounts only its own cgroup', () => {
  const quota = (us: number) => ({ 'cpu/cpu.cfs_quota_us': `${us}\n`, 'cpu/cpu.cfs_period_us': '100000\n' })
  const membership = '3:cpuset:/other\n2:cpu,cpuacct:/docker/one\n0::/\n'
  assert.equal(coresWith(membership, quota(50_000)), 0.5)
  assert.equal(coresWith(membership, quota(-1)), 8)
})

test('a host without cgroups has all its cores', () => {
  assert.equal(coresWith('', {}), 8)
})
