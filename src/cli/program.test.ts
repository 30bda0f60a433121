import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { errorNames } from '../base/errors/error-catalogue.ts'
import { HOLDFAST_VERSION } from '../base/version.ts'
import { refusal } from '../cli-support/ask-node.ts'
import type { CommandContext } from '../cli-support/command-context.ts'
import { OPTION_NAMES, specOf } from '../runtime/options/option-table.ts'
import { collectFlags } from './commands/start.ts'
import { makeProgram, runProgram } from './program.ts'

type Result = { readonly code: number; readonly out: string; readonly err: string }

async function run(...words: readonly string[]): Promise<Result> {
  let out = ''
  let err = ''
  const context: CommandContext = {
    environment: {},
    processId: 1,
    write: (text) => void (out += text),
    writeError: (text) => void (err += text),
    exit: (code) => assert.fail(`exit ${code}`),
  }
  const code = await runProgram(words, context)
  return { code, out, err }
}

async function temporaryFile(t: TestContext, text: string): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-cli-'))
  t.after(() => rm(directory, { recursive: true }))
  const path = join(directory, 'holdfast.yaml')
  await writeFile(path, text)
  return path
}

test('--version and --help print to standard output and succeed', async () => {
  assert.deepEqual(await run('--version'), { code: 0, out: `${HOLDFAST_VERSION}\n`, err: '' })
  const help = await run('--help')
  assert.deepEqual([help.code, help.err], [0, ''])
  for (const command of ['start', 'demo', 'status', 'explain', 'config'])
    assert.match(help.out, new RegExp(`\\n {2}${command} `))
})

test('--help lists every command under a task', async () => {
  const { out } = await run('--help')
  assert.match(out, /^Work with data:\n {2}tables\b/m)
  assert.match(out, /^Back up and restore:\n {2}backup /m)
  assert.doesNotMatch(out, /^Commands:/m)
})

test('a repeated flag warns only if it loses a value', async (t) => {
  const missing = `${await temporaryFile(t, '')}.missing`
  const warned = async (flags: string) =>
    (await run('import', `${missing}.csv`, '--table=c', '--config', missing, ...flags.split(' '))).err.match(
      /(?<=warning: ).*(?= is repeated)/g,
    )
  assert.equal(await warned('--table=c --ignore a --ignore b --rename a=x --rename b=y'), null)
  assert.deepEqual(await warned('--database=d --database=e --rename a=x --rename a=y'), [
    '--database',
    '--rename a',
  ])
})

test('a second table, pattern or job is refused where a command takes one', async (t) => {
  const missing = `${await temporaryFile(t, '')}.missing`
  for (const [line, flag] of [
    ['backup restore --table a --table b', '--table'],
    ['import redis --match a* --match b* --from none', '--match'],
    ['queues retry mail --id 1 --id 2', '--id'],
  ] as const) {
    const { code, err } = await run(...line.split(' '), '--config', missing)
    assert.equal(code, 1)
    assert.match(err, new RegExp(`${flag} takes one value here; run the command once for each`))
  }
  const { err } = await run(
    'export',
    'sqlite',
    `${missing}.db`,
    '--table=a',
    '--table=b',
    '--config',
    missing,
  )
  assert.match(err, /configuration file/)
})

test('config check refuses a placeholder in data-dir, as a start does', async (t) => {
  const { code, err } = await run('config', 'check', await temporaryFile(t, 'data-dir: $STATE/holdfast'))
  assert.notEqual(code, 0)
  assert.match(err, /option data-dir: the path contains the placeholder/)
})

test('help, -h and --help print the same text for every command and subcommand', async () => {
  for (const path of [[], ['status'], ['backup'], ['backup', 'restore']]) {
    const expected = await run(...path, '--help')
    assert.ok(expected.code === 0 && expected.out.startsWith(['Usage: holdfast', ...path].join(' ')))
    assert.deepEqual(await run('help', ...path), expected)
    assert.deepEqual(await run(...path, '-h'), expected)
  }
})

test('the help of start lists every option with its default', async () => {
  const { out, code } = await run('start', '--help')
  assert.equal(code, 0)
  const text = out.replaceAll(/\s+/g, ' ')
  for (const name of OPTION_NAMES) {
    const { kind, default: value, summary } = specOf(name)
    assert.ok(text.includes(`--${name} `), name)
    assert.ok(text.includes(summary.replaceAll(/\s+/g, ' ')), name)
    if (value !== null && value !== false) assert.ok(text.includes(`(default: ${kind.show(value)})`), name)
  }
})

test('no command, an unknown command and an unknown flag fail with a hint', async () => {
  const nothing = await run()
  assert.equal(nothing.code, 1)
  assert.match(nothing.err, /Usage: holdfast/)
  const unknown = await run('strat')
  assert.equal(unknown.code, 1)
  assert.match(unknown.err, /unknown command 'strat'[^]*start/)
  const flag = await run('start', '--redis-prot', '1')
  assert.equal(flag.code, 1)
  assert.match(flag.err, /holdfast: .*unknown option '--redis-prot'[^]*--redis-port/)
})

test('flags are mapped back to the names in the option table', () => {
  const program = makeProgram({} as CommandContext, () => undefined)
  const start = program.commands.find((command) => command.name() === 'start')
  assert.ok(start)
  start.action(() => undefined)
  start.parse(['--redis-port', '1', '--force-insecure-bind', '--join', 'a:1,b:2'], { from: 'user' })
  const expected = { 'redis-port': '1', join: 'a:1,b:2', 'force-insecure-bind': 'true' }
  assert.deepEqual(Object.fromEntries(collectFlags(start.opts())), expected)
})

test('every error can be explained by code and by name', async () => {
  for (const name of errorNames()) {
    const byName = await run('explain', name.toUpperCase())
    assert.equal(byName.code, 0, name)
    assert.doesNotMatch(byName.out, /\bcollections?\b/i)
    const code = /^(\d+) /.exec(byName.out)?.[1]
    assert.ok(code)
    assert.deepEqual(await run('explain', code), byName)
  }
  const full = await run('explain', '2002')
  assert.match(full.out, /^2002 diskFull \(resourceExhausted\)\n[^]*recovery +automatic/)
})

test('the explanation of a request that a node rejects does not blame an external service', async () => {
  const target = { address: { host: '127.0.0.1', port: 6379 }, password: null }
  const { name } = refusal(target, 'ERR collection books already exists in database default')
  assert.match(
    (await run('explain', name)).out,
    /A Holdfast node or an external service rejected the request/,
  )
})

test('explain fails on an unknown code and suggests a close match', async () => {
  const near = await run('explain', 'diskful')
  assert.deepEqual([near.code, near.out], [1, ''])
  assert.match(near.err, /did you mean diskFull\?/)
  assert.match((await run('explain', '99999')).err, /unknown error 99999; docs\/reference\/errors\.md/)
  assert.equal((await run('explain', '-1')).code, 1)
})

test('config check accepts a valid file', async (t) => {
  const path = await temporaryFile(t, 'redis-port: 1234\nhost: 127.0.0.1\n')
  assert.deepEqual(await run('config', 'check', path), {
    code: 0,
    out: `${path}: no problems, 2 options\n`,
    err: '',
  })
})

test('config check reports every problem with line and column', async (t) => {
  const path = await temporaryFile(t, 'redis-port: 99999\nhots: a\nelection-timeout: 5x\n')
  const { code, out, err } = await run('config', 'check', path)
  assert.deepEqual([code, out], [1, ''])
  assert.deepEqual(
    err
      .trimEnd()
      .split('\n')
      .map((line) => line.slice(path.length, path.length + 6))
      .sort(),
    [':1:13:', ':2:1: ', ':3:19:'],
  )
  assert.match(err, /did you mean host\?/)
})

test('config check reads the files that options name, and counts warnings', async (t) => {
  for (const name of ['password-file', 'backup-key-file', 'peer-tls-dir']) {
    const { code, err } = await run('config', 'check', await temporaryFile(t, `${name}: /nonexistent`))
    assert.equal(code, 1)
    assert.match(err, new RegExp(`:1:\\d+: option ${name}: .*/nonexistent`))
  }
  const { code, out, err } = await run(
    'config',
    'check',
    await temporaryFile(t, `alert-webhook: http://127.0.0.1/\${HOOK}\nbackup-to: /nonexistent`),
  )
  assert.equal(code, 0)
  assert.match(out, /: 2 warnings, 2 options\n/)
  assert.match(err, /HOOK.*\n.*backup-to/)
  const placeholder = await run('config', 'check', await temporaryFile(t, `password: \${SECRET}`))
  assert.equal(placeholder.code, 1, 'a placeholder is no password')
})

test('config check says why a file cannot be read', async () => {
  const { code, err } = await run('config', 'check', '/nonexistent/holdfast.yaml')
  assert.equal(code, 1)
  assert.match(
    err,
    /9006 invalidConfiguration: cannot read the configuration file \/nonexistent\/holdfast\.yaml.*ENOENT/,
  )
})

test('status reports that no node is running, and where it looked', async () => {
  const { code, out, err } = await run('status', '--data-dir', '/nonexistent')
  assert.deepEqual([code, out], [1, ''])
  assert.match(err, /3002 connectionFailed: no node is running in \/nonexistent/)
  const wrong = await run('status', '--http', 'no where')
  assert.match(wrong.err, /--http: "no where" is not an address/)
})

test('quarantine delete removes a quarantined file', async (t) => {
  const directory = dirname(await temporaryFile(t, ''))
  const name = 'log/evidence/0000000001.segment'
  await mkdir(join(directory, dirname(name)), { recursive: true })
  await writeFile(join(directory, name), 'corrupt')
  assert.deepEqual(await run('quarantine', 'delete', directory, name), {
    code: 0,
    out: `deleted ${name}\n`,
    err: '',
  })
  assert.equal((await run('quarantine', 'list', directory)).out, 'no quarantined files\n')
})

test('demo rejects an invalid node count', async () => {
  for (const nodes of ['0', '33', 'x']) {
    const { code, err } = await run('demo', '--nodes', nodes)
    assert.equal(code, 1)
    assert.match(err, /it must be an integer from 1 to 32/)
  }
})
