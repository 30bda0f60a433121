import assert from 'node:assert/strict'
import { test } from 'node:test'
import { measureMemory, nodeMemory } from './available-memory.ts'

function measure(membership: string, files: Record<string, string>, platform = 'linux') {
  const read = (path: string) =>
    path === '/proc/self/cgroup' ? membership : (files[path.replace('/sys/fs/cgroup/', '')] ?? '')
  const { limitBytes, availableBytes } = measureMemory({
    platform,
    totalBytes: 9_000,
    freeBytes: 5_000,
    residentBytes: () => 100,
    read,
  })
  return [limitBytes, availableBytes]
}

test('the limit of a parent cgroup applies, and its page cache counts as available', () => {
  const files = {
    'slice/unit/memory.max': 'max\n',
    'slice/memory.max': '1000\n',
    'slice/memory.current': '900\n',
    'slice/memory.stat': 'anon 500\nfile 90\ninactive_file 60\nactive_file 30\n',
  }
  assert.deepEqual(measure('0::/slice/unit\n', files), [1_000, 190])
})

test('memory.high is the limit unless the cgroup can swap', () => {
  const files = { 'memory.max': '1000\n', 'memory.high': '800\n', 'memory.current': '300\n' }
  assert.deepEqual(measure('0::/\n', files), [800, 500])
  assert.deepEqual(measure('0::/\n', { ...files, 'memory.max': 'max\n' }), [800, 500])
  assert.deepEqual(measure('0::/\n', { ...files, 'memory.high': 'max\n' }), [1_000, 700])
  const withSwap = { ...files, '/proc/meminfo': 'SwapTotal:  4 kB\n' }
  assert.deepEqual(measure('0::/\n', withSwap), [1_000, 700])
  assert.deepEqual(measure('0::/\n', { ...withSwap, 'memory.swap.max': '0\n' }), [800, 500])
})

test('reclaimable kernel caches count as available', () => {
  const v2 = {
    'memory.max': '512\n',
    'memory.current': '432\n',
    'memory.stat': 'anon 93\nslab_reclaimable 334\nslab_unreclaimable 5\nslab 339\n',
  }
  assert.deepEqual(measure('0::/\n', v2), [512, 414])
  const v1 = {
    'memory/memory.limit_in_bytes': '4000\n',
    'memory/memory.usage_in_bytes': '3000\n',
    'memory/memory.kmem.usage_in_bytes': '2000\n',
  }
  const withSlab = (kib: number) =>
    measure('4:memory:/\n', { ...v1, '/proc/meminfo': `SReclaimable:  ${kib} kB\n` })
  assert.deepEqual(withSlab(5), [4_000, 3_000])
  assert.deepEqual(withSlab(1), [4_000, 2_024])
})

test('a container on cgroup v1 is bound by its hard limit, not its soft limit', () => {
  const files = {
    'memory/memory.limit_in_bytes': '1000\n',
    'memory/memory.soft_limit_in_bytes': '200\n',
    'memory/memory.usage_in_bytes': '400\n',
    'memory/memory.stat': 'inactive_file 1\nactive_file 2\ntotal_inactive_file 40\ntotal_active_file 5\n',
  }
  const membership = '9:name=systemd:/\n4:cpu,memory:/a/b\n1:cpu:/c\n0::/\n'
  assert.deepEqual(measure(membership, files), [1_000, 645])
  assert.deepEqual(
    measure(membership, { ...files, 'memory/memory.stat': 'hierarchical_memory_limit 700\n' }),
    [700, 300],
  )
})

test("without a cgroup limit the host's available memory is used, except on macOS, where it is total minus RSS", () => {
  assert.deepEqual(measure('', {}), [9_000, 5_000])
  assert.deepEqual(measure('', {}, 'darwin'), [9_000, 8_900])
})

test('the test host has memory available', () => {
  assert(nodeMemory.measure().availableBytes > 0)
})
