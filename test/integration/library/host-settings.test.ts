/** The process-wide settings that an embedded node touches (docs/guide/library.md). Each case needs a process of its own. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'

function evaluate(module: string, program: string, env: NodeJS.ProcessEnv = {}): string {
  const source = `const module = await import('${new URL(`../../../src/env-node/${module}`, import.meta.url).href}')\n${program}`
  return execFileSync(process.execPath, ['--input-type=module', '-e', source], {
    env,
    encoding: 'utf8',
  }).trim()
}

test('a garbage collection leaves --expose-gc as the application set it', () => {
  const gcAfter = (flag: string): string =>
    evaluate(
      'collect-garbage.ts',
      `process.getBuiltinModule('v8').setFlagsFromString('${flag}')
       module.collectGarbage(Infinity)
       console.log(process.getBuiltinModule('vm').runInNewContext('typeof gc'))`,
    )
  assert.deepEqual(['--expose-gc', '--no-expose-gc'].map(gcAfter), ['function', 'undefined'])
})

test('the allocator maps large blocks, unless the environment configures it', {
  skip: !('glibcVersionRuntime' in (process.report.getReport() as { header: object }).header),
}, () => {
  const program = `module.tuneAllocator()
    const blocks = Array.from({ length: 128 }, () => Buffer.allocUnsafeSlow(2 ** 20))
    const maps = process.getBuiltinModule('fs').readFileSync('/proc/self/maps', 'latin1')
    const sizes = [...maps.matchAll(/^(\\w+)-(\\w+).*\\[heap]$/gm)].map(([, from, to]) => parseInt(to, 16) - parseInt(from, 16))
    console.log(Math.max(...sizes) > blocks.length * 2 ** 19 ? 'arena' : 'mapped')`
  assert.equal(evaluate('load-addon.js', program), 'mapped')
  assert.equal(evaluate('load-addon.js', program, { MALLOC_MMAP_THRESHOLD_: '16777216' }), 'arena')
})
