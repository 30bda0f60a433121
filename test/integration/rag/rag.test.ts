/** The example application as a user runs it, with the real models. The expected sections are model-labelled. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { readEndpointsJson, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

const EXAMPLE = fileURLToPath(new URL('../../../examples/rag/main.ts', import.meta.url))

const DEAD_SERVER = /Replace a failed node|Dead nodes/
/**
 * The number of questions that may miss their section. One is allowed, because the models do not associate "take this node
 * down" with can-stop.
 */
const MISSES_MAX = 1

/** Each question, with the headings of the sections that answer it. */
const QUESTIONS: readonly (readonly [string, RegExp])[] = [
  ['One of my servers died. How do I swap in a new one?', DEAD_SERVER],
  [
    'Two of my three machines are gone for good. How do I get my data back?',
    /Force a new cluster|quorum loss/,
  ],
  ['Writes are refused because there is no space left', /Disk full/],
  ['Is it safe to take this node down right now?', /can-stop|Restarts/],
  ['The IP addresses of my hosts have changed', /Change peer addresses/],
  ['REBALANCE', /Move slots|Add a group/],
]

function run(...args: string[]): Promise<{ stdout: string; stderr: string }> {
  return promisify(execFile)(process.execPath, ['--conditions=holdfast-source', EXAMPLE, ...args])
}

test('the three printed passages answer the questions, embedded and through a server', async (t) => {
  const directory = await temporaryDirectory(t)
  const embedded = await run('--data-dir', directory, ...QUESTIONS.map(([question]) => question))
  assert.match(embedded.stderr, /Ingested scaling\.md, version 1.*Linked scaling\.md/s)
  const answers = embedded.stdout.split(/^Question: /m).slice(1)
  const headings = answers.map((text) =>
    [...text.matchAll(/^\[.+; see also .+\]\n(.*)/gm)].map((match) => match[1]),
  )
  const missed = QUESTIONS.filter(([, expected], at) => !expected.test(headings[at]?.join() ?? ''))
  t.diagnostic(`missed: ${JSON.stringify(missed.map(([question]) => question))}`)
  assert(missed.length <= MISSES_MAX, JSON.stringify(headings))
  // Without the reranker, the keyword "new" puts the most destructive procedure first.
  assert.match(headings[0]?.[0] ?? '', DEAD_SERVER)
  assert.doesNotMatch(answers[0] ?? '', /Force a new cluster/)

  await startNodeProcess(t, directory)
  const { host, port } = (await readEndpointsJson(directory)).redis
  const remote = await run('--url', `holdfast://${host}:${port}`)
  assert.doesNotMatch(remote.stderr, /Ingested|Linked/, 'the documents are unchanged')
  assert.equal(remote.stdout, `Question: ${answers[0]}`)
})
