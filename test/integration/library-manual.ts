/** The examples of a page in docs/guide as one program. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { PROJECT_ROOT } from '../../tools/source-files.ts'

/** The application of deploying.md runs until it receives a signal. */
const STOP = "process.kill(process.pid, 'SIGTERM')"

/** A block that starts with such a line is a file of its own. */
const FILE_NAME = /^\/\/ (\w+\.ts)\n/

/** Each line of the form `expression // => value` becomes an assertion. A page of tests has its own assertions. */
export function readManualProgram(name = 'library.md', root = PROJECT_ROOT): string {
  const code = readBlocks(name, root)
    .filter((block) => !FILE_NAME.test(block))
    .join('\n')
  if (code.includes("from 'node:test'")) return code
  const program = code.replace(/^(.*) \/\/ => (.*)$/gm, 'assert.deepEqual($1, $2)')
  assert.notEqual(program, code, 'the manual has no example with a result')
  return `import assert from 'node:assert/strict'\n${program}${name === 'deploying.md' ? STOP : ''}`
}

/** Maps the name of each file that a page shows beside its program to the file's text. */
export function readManualFiles(name: string): Record<string, string> {
  const named = readBlocks(name, PROJECT_ROOT).map((block) => [FILE_NAME.exec(block)?.[1], block])
  return Object.fromEntries(named.filter(([file]) => file !== undefined)) as Record<string, string>
}

function readBlocks(name: string, root: string): string[] {
  const page = readFileSync(join(root, 'docs/guide', name), 'utf8')
  return [...page.matchAll(/^```ts\n(.*?)^```$/gms)].map(([, block = '']) => block)
}
