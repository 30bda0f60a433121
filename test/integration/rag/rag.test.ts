/**
 * The example application as a user runs it, with the real models. The corpus and the questions are model-written, and the
 * expected sections model-labelled. Both are frozen: never edit either to make the test pass.
 */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { readEndpointsJson, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

const EXAMPLE = fileURLToPath(new URL('../../../examples/rag/main.ts', import.meta.url))
const CORPUS = fileURLToPath(new URL('corpus', import.meta.url))

/** The number of questions that may miss their section. */
const MISSES_MAX = 1

/** Each question, with the heading of the section that answers it. */
const QUESTIONS: readonly (readonly [string, RegExp])[] = [
  ['How do I fix a flat on my bike?', /Punctures/],
  ['My bread came out like a brick', /Dense loaves/],
  ['Tiny bugs are all over my plants', /Aphids/],
  ['Where do I shut off the water in an emergency?', /stopcock/],
  ['Why do my indoor photos look yellow?', /White balance/],
  ['My legs hurt after cycling', /Saddle height/],
  ['The heater is only warm at the bottom', /Bleeding radiators/],
  ['AUTOLYSE', /Autolyse/],
]

function run(...args: string[]): Promise<{ stdout: string; stderr: string }> {
  return promisify(execFile)(process.execPath, [
    '--conditions=holdfast-source',
    EXAMPLE,
    '--documents',
    CORPUS,
    ...args,
  ])
}

test('the three printed passages answer the questions, embedded and through a server', async (t) => {
  const directory = await temporaryDirectory(t)
  const embedded = await run('--data-dir', directory, ...QUESTIONS.map(([question]) => question))
  assert.match(embedded.stderr, /Ingested bread\.md, version 1.*Linked bread\.md/s)
  const answers = embedded.stdout.split(/^Question: /m).slice(1)
  const headings = answers.map((text) =>
    [...text.matchAll(/^\[.+; see also .+\]\n(.*)/gm)].map((match) => match[1]),
  )
  const missed = QUESTIONS.filter(([, expected], at) => !expected.test(headings[at]?.join() ?? ''))
  t.diagnostic(`missed: ${JSON.stringify(missed.map(([question]) => question))}`)
  assert(missed.length <= MISSES_MAX, JSON.stringify(headings))

  await startNodeProcess(t, directory)
  const { host, port } = (await readEndpointsJson(directory)).redis
  const remote = await run('--url', `holdfast://${host}:${port}`, QUESTIONS[0]?.[0] ?? '')
  assert.doesNotMatch(remote.stderr, /Ingested|Linked/, 'the documents are unchanged')
  assert.equal(remote.stdout, `Question: ${answers[0]}`)
})
