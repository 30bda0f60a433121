import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { takeFreePorts } from '../../../src/drills/demo/free-ports.ts'

test('two processes never take the same port', async () => {
  // Independent choices of this many ports would share about nine.
  const count = 400
  const ours = await takeFreePorts(count)
  const program = `const { takeFreePorts } = await import(${JSON.stringify(import.meta.resolve('../../../src/drills/demo/free-ports.ts'))})
    console.log(JSON.stringify(await takeFreePorts(${count})))`
  const output = execFileSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8' })
  assert.equal(new Set([...ours, ...(JSON.parse(output) as number[])]).size, 2 * count)
})
