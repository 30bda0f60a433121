/** Runs tiny suites in a temporary Git repository. */
import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { readResults } from './results.ts'
import { type RunOptions, runSuites } from './run-suites.ts'
import { type Load, nextSuite, type Suite } from './suite.ts'

const FILES = {
  '.gitignore': '.ci/results/\n*.out\n',
  'one.test.mjs': "import { test } from 'node:test'\ntest('one', () => {})",
  'skip.test.mjs': "import { describe } from 'node:test'\ndescribe('group', { skip: 'no server' }, () => {})",
  'other.test.mjs': "import { test } from 'node:test'\ntest('pipes', { skip: 'not applicable: no pipes' })",
}

function suite(name: string, ...parts: string[]): Suite {
  return { name, parts, summary: '', runsFor: ['release'], load: 'alone' }
}

function createCheckout(t: TestContext) {
  const root = mkdtempSync(join(tmpdir(), 'holdfast-ci-'))
  t.after(() => rmSync(root, { recursive: true }))
  const git = (...words: string[]) =>
    execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@localhost', ...words], { cwd: root })
  const commit = (): void => {
    git('add', '--all')
    git('commit', '--quiet', '--no-verify', '--message=test')
  }
  git('init', '--quiet')
  for (const [name, text] of Object.entries(FILES)) writeFileSync(join(root, name), text)
  commit()
  const defaults = { root, isRelease: false, allowedSkips: [], repeated: [], print: () => {} }
  const run = (suites: readonly Suite[], options: Partial<RunOptions> = {}) =>
    runSuites(suites, { ...defaults, signal: t.signal, ...options })
  const read = (name: string): string => readFileSync(join(root, name), 'utf8')
  return { root, run, commit, read }
}

test('a run continues after a failure, and the next one repeats only what has not passed', async (t) => {
  const { root, run, read } = createCheckout(t)
  const suites = [
    suite('first', 'test -e fixed.out; echo a >>ran.out', 'echo b >>ran.out'),
    suite('second', 'echo c >>ran.out; echo 3 passed'),
  ]
  const lines: string[] = []
  const failed = await run(suites, { print: (line) => lines.push(line) })
  assert.equal(failed.isSuccess, false)
  assert.match(failed.text, /^first +FAILED +0m\d\ds\n +exit status 1: test -e.*\nsecond +passed +0m\d\ds$/m)
  assert(lines.includes('3 passed'))

  writeFileSync(join(root, 'fixed.out'), '')
  const resumed = await run(suites)
  assert.equal(resumed.isSuccess, true)
  assert.match(resumed.text, /earlier failures on these files: 1/)
  assert.equal(read('ran.out'), 'b\nc\na\n')
  await run(suites, { repeated: ['second'] })
  assert.equal(read('ran.out'), 'b\nc\na\nc\n')
})

test("a pass belongs to the files that it ran on, and a dirty tree is not the commit's", async (t) => {
  const { root, run, commit, read } = createCheckout(t)
  const suites = [suite('only', 'printf x >>ran.out')]
  writeFileSync(join(root, 'untracked.txt'), '')
  assert.match((await run(suites)).text, /with uncommitted changes/)
  rmSync(join(root, 'untracked.txt'))
  assert.doesNotMatch((await run(suites)).text, /uncommitted/)
  assert.equal(read('ran.out'), 'xx')

  writeFileSync(join(root, 'untracked.txt'), '')
  commit()
  assert.equal((await run(suites)).isSuccess, true)
  assert.equal(read('ran.out'), 'xx')
  appendFileSync(join(root, 'one.test.mjs'), '\n')
  const { text } = await run(suites, { signal: AbortSignal.abort() })
  assert.match(text, /only +NOT RUN\n +its files have changed since it passed on tree/)
})

test('a pass stays valid until a file that its suite reads changes', async (t) => {
  const { root, run, read } = createCheckout(t)
  const write = (name: string, text: string): void => {
    mkdirSync(join(root, dirname(name)), { recursive: true })
    appendFileSync(join(root, name), text)
  }
  write(
    'checks/main.mjs',
    "// See pages/design.md\nimport '../shared/helper.mjs'\nconst page = (name) => `pages/guide/${name}.md`\n",
  )
  write('shared/helper.mjs', '')
  const suites = [{ ...suite('only', 'node checks/main.mjs; printf x >>ran.out'), reads: ['declared/'] }]
  await run(suites)
  const repeatsAfterEditOf = async (name: string): Promise<boolean> => {
    const before = read('ran.out')
    write(name, '\n')
    assert.equal((await run(suites, { isRelease: true })).isSuccess, true)
    return read('ran.out') !== before
  }
  for (const name of [
    'README.md',
    'pages/design.md',
    'shared/other.mjs',
    'src/a.test.ts',
    'checks/b.test.mjs',
  ])
    assert.equal(await repeatsAfterEditOf(name), false, name)
  for (const name of [
    'src/a.ts',
    'shared/helper.mjs',
    'checks/data/rows.csv',
    'pages/guide/new.md',
    'declared/a',
  ])
    assert.equal(await repeatsAfterEditOf(name), true, name)
})

test('a stage starts only the parts that fit into it, and the next stage continues', async (t) => {
  const { run, read } = createCheckout(t)
  const slow = { ...suite('slow', 'printf a >>ran.out', 'printf b >>ran.out'), timeoutMinutes: 200 }
  const suites = [slow, suite('fast', 'printf c >>ran.out')]
  const stage = { isRelease: true, stageMs: 75 * 60_000 }
  assert.partialDeepStrictEqual(await run(suites, stage), { isSuccess: false, hasFailure: false })
  assert.equal(read('ran.out'), 'ac')
  assert.equal((await run(suites, stage)).isSuccess, true)
  assert.equal(read('ran.out'), 'acb')
  assert.equal((await run([suite('fails', 'false'), slow], stage)).hasFailure, true)
})

test('the end of a stage interrupts a part, which neither fails nor passes', async (t) => {
  const { root, run } = createCheckout(t)
  const suites = [{ ...suite('long', 'true', 'sleep 600'), timeoutMinutes: 4 / 60 }]
  assert.partialDeepStrictEqual(await run(suites, { stageMs: 3_500 }), {
    isSuccess: false,
    hasFailure: false,
  })
  assert.deepEqual(
    readResults(root).map(({ command }) => command),
    ['true'],
  )
})

test('a part during which one of its files changes is not recorded, and a release does not start the next', async (t) => {
  const { root, run } = createCheckout(t)
  const suites = [suite('edits', 'echo >>new.txt'), suite('later', 'true')]
  assert.match((await run(suites)).text, /edits +passed.*\n +not recorded, because its files changed/)
  assert.match((await run(suites, { isRelease: true })).text, /edits +FAILED.*\n.*\nlater +NOT RUN/)
  assert.deepEqual(readResults(root), [])
  const page = suite('page', 'name=README; echo >>$name.md')
  assert.equal((await run([page], { isRelease: true })).isSuccess, true)
})

test('a truncated record loses no other', async (t) => {
  const { root, run } = createCheckout(t)
  await run([suite('first', 'true')])
  appendFileSync(join(root, '.ci/results/results.jsonl'), '\n{"tree":{"id":"a"}')
  await run([suite('second', 'true')])
  assert.equal(readResults(root).length, 2)
})

test('a suite whose pattern matches no test fails', async (t) => {
  const { run } = createCheckout(t)
  const { text } = await run([
    suite('glob', "node --test 'none/*.test.mjs'"),
    suite('file', 'node --test one.test.mjs moved.test.mjs'),
    suite('title', 'node --test --test-name-pattern=none one.test.mjs'),
    suite('shard', 'node --test --test-shard=2/2 one.test.mjs'),
    suite('inapplicable', 'node --test other.test.mjs'),
    suite('control', 'node --test --test-name-pattern=one one.test.mjs'),
  ])
  assert.match(text, /^glob +FAILED.*\n +no file matches none/m)
  assert.match(text, /^file +FAILED.*\n +no file matches moved/m)
  assert.match(text, /^title +FAILED.*\n +one.test.mjs ran no test/m)
  assert.match(text, /^shard +FAILED.*\n +ran no test/m)
  assert.match(text, /^inapplicable +FAILED.*\n +ran no test/m)
  assert.match(text, /^control +passed/m)
})

test('a skip is reported, and fails a release unless it is allowed or the test is not applicable', async (t) => {
  const { run } = createCheckout(t)
  for (const [command, note] of [
    ['node --test one.test.mjs skip.test.mjs', /skipped.*\n +group # no server/],
    ['echo "   Tests  3 passed | 1 skipped (4)"', /skipped.*\n +Tests {2}3 passed/],
    ['exit 77', /skipped.*\n +this host cannot run/],
  ] as const) {
    const suites = [suite('some', command)]
    const change = await run(suites)
    assert.equal(change.isSuccess, true)
    assert.match(change.text, note)
    assert.equal((await run(suites, { isRelease: true })).isSuccess, false)
    assert.equal((await run(suites, { isRelease: true, allowedSkips: ['some'] })).isSuccess, true)
  }
  const release = await run([suite('other', 'node --test one.test.mjs other.test.mjs')], { isRelease: true })
  assert.equal(release.isSuccess, true)
  assert.match(release.text, /pipes # not applicable: no pipes/)
})

test('a setup command runs once, and its failure fails the suites that need it', async (t) => {
  const { root, run, read } = createCheckout(t)
  const setup = ['printf x >>setup.out; false']
  const shared = (name: string): Suite => ({ ...suite(name, 'touch ran.out'), setup, load: 'shared' })
  const { text } = await run([shared('first'), shared('second'), suite('third', 'true')])
  assert.match(text, /first +FAILED.*\n +setup failed.*\nsecond +FAILED.*\n.*\nthird +passed/)
  assert.equal(read('setup.out'), 'x')
  assert.equal(existsSync(join(root, 'ran.out')), false)
})

test('an exit, a timeout and an interrupt end every process of the command', async (t) => {
  const { run, read } = createCheckout(t)
  // `timeout` moves to a process group of its own.
  const start = 'timeout 600 sleep 600 & echo $! >pid.out; echo started'
  const assertEnded = (): void => {
    const { stdout } = spawnSync('ps', ['-o', 'stat=', '-p', read('pid.out').trim()], { encoding: 'utf8' })
    assert.match(stdout, /^(Z|$)/)
  }
  assert.equal((await run([suite('leaks', start)])).isSuccess, true)
  assertEnded()
  const hung = await run([{ ...suite('hangs', `${start}; wait`), timeoutMinutes: 0.02 }])
  assert.match(hung.text, /hangs +FAILED.*\n +timed out/)
  assertEnded()

  const interrupt = new AbortController()
  const print = (line: string): void => (line === 'started' ? interrupt.abort() : undefined)
  const suites = [suite('long', 'true', `${start}; wait`), suite('later', 'true')]
  const { text, isSuccess } = await run(suites, { signal: interrupt.signal, print })
  assert.match(text, /long +INCOMPLETE.*\n +1 of 2 parts have run\nlater +NOT RUN/)
  assert.equal(isSuccess, false)
  assertEnded()
})

test('only suites whose loads allow it run at the same time', () => {
  const loads: readonly Load[] = ['alone', 'simulation', 'exclusive', 'shared']
  const of = (...some: Load[]): Suite[] => some.map((load) => ({ ...suite(load), load }))
  const beside = loads.map((running) => loads.filter((load) => nextSuite(of(load), of(running))))
  assert.deepEqual(beside, [
    [],
    ['simulation', 'exclusive', 'shared'],
    ['simulation'],
    ['simulation', 'shared'],
  ])
  assert.equal(nextSuite(of('shared', 'simulation'), of('exclusive'))?.name, 'simulation')
  assert.equal(nextSuite(of('alone', 'simulation'), of('exclusive')), undefined)
  assert.equal(nextSuite(of('simulation'), of('shared', 'shared')), undefined)
})
