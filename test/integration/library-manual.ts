/** The examples of a page in docs/guide as one program. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { PROJECT_ROOT } from '../../tools/source-files.ts'

/** The application of deploying.md runs until it receives a signal. */
const STOP = "process.kill(process.pid, 'SIGTERM')"

/** Each line of the form `expression // => value` becomes an assertion. A page of tests has its own assertions. */
export function readManualProgram(name = 'library.md', root = PROJECT_ROOT): string {
  const page = readFileSync(join(root, 'docs/guide', name), 'utf8')
  const code = [...page.matchAll(/^```ts\n(.*?)^```$/gms)].map(([, block]) => block).join('\n')
  if (code.includes("from 'node:test'")) return code
  const program = code.replace(/^(.*) \/\/ => (.*)$/gm, 'assert.deepEqual($1, $2)')
  assert.notEqual(program, code, 'the manual has no example with a result')
  return `import assert from 'node:assert/strict'\n${program}${name === 'deploying.md' ? STOP : ''}`
}
