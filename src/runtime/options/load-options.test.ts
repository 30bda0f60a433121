import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, beforeEach, describe, test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { BackupKey } from '../../server/backup/objects/backup-key.ts'
import { loadBackupKey, loadOptions, loadPassword } from './load-options.ts'
import type { OptionName } from './option-table.ts'
import type { ResolvedOptions } from './resolved-options.ts'

const directory = realpathSync(mkdtempSync(join(tmpdir(), 'holdfast-options-')))
after(() => rmSync(directory, { recursive: true }))
const KEY = '07'.repeat(32)

async function load(
  yaml: string | Buffer,
  environment: Record<string, string> = {},
): Promise<ResolvedOptions & { readonly warnings: string }> {
  writeFileSync('h.yaml', yaml)
  let warnings = ''
  const writeError = (text: string): void => void (warnings += text)
  const resolved = await loadOptions(new Map([['config', 'h.yaml']]), { environment, writeError })
  return { ...resolved, warnings }
}

describe('loading options', () => {
  // Restore the working directory afterwards, because unit test files share a process.
  const original = process.cwd()
  beforeEach(() => process.chdir(directory))
  after(() => process.chdir(original))

  test('common spellings give the right value', async () => {
    const cases: readonly (readonly [OptionName, readonly string[], unknown])[] = [
      ['max-memory', ['1gb', '1G', '1GB', '1000 mb'], 1e9],
      ['max-memory', ['1Gi', '1gib', '1024Mi', '1073741824', '"1073741824"'], 2 ** 30],
      ['max-memory', ['0.5Ti'], 2 ** 39],
      ['backup-keep', ['7d', '1w', '7 days', '168H'], 604_800_000],
      ['backup-interval', ['1h30m', '1h 30min', '90min', '1.5 hours'], 5_400_000],
      ['drain-timeout', ['0'], 0],
      ['log-level', ['warn', 'WARN', 'Warning'], 'warning'],
      ['redis-port', ['"6380"', '"6380 "', '0x18ec'], 6380],
      ['force-insecure-bind', ['yes', 'ON', '"true"', '1'], true],
      ['join', ['[]'], null],
      ['join', ['n1', '[n1]'], [{ host: 'n1', port: 7400 }]],
      ['password', ['007'], '007'],
      ['node-id', ['1e3'], '1e3'],
      ['backup-key', [KEY], KEY],
      ['backup-to', ['./b k', 'b k', join(directory, 'b k')], pathToFileURL('b k').href],
    ]
    for (const [name, texts, expected] of cases)
      for (const text of texts) {
        const { values, warnings } = await load(`advertise-host: n2\n${name}: ${text}`)
        assert.deepEqual([values[name], warnings], [expected, ''], `${name}: ${text}`)
      }
  })

  test('ambiguous values are rejected', async () => {
    const durations = ['6M', '30', '1h30', '1m1h', '1h1h'].map((text) => `backup-keep: ${text}`)
    for (const line of [
      ...durations,
      'roles: []',
      'join: ""',
      'backup-to: s3:/bucket',
      'log-level: constructor',
    ])
      await assert.rejects(load(line), /is not allowed; it must be/, line)
  })

  test('Kubernetes service links are ignored', async () => {
    const link = 'tcp://10.0.0.1:7400'
    const environment = { HOLDFAST_PEER_PORT: link, HOLDFAST_PORT: link, HOLDFAST_PASSWORD: link }
    const { values, warnings } = await load('peer-port: 7401', environment)
    assert.deepEqual([values['peer-port'], values.password, warnings], [7401, link, ''])
  })

  test('a password that is a placeholder is an error that does not quote it', async () => {
    for (const text of [
      `\${DB_PASSWORD}`,
      `x\${DB:-S3CRET}`,
      '$S3CRET',
      '$(S3CRET)',
      '"%SECRET%"',
      '"{{ S3CRET }}"',
    ])
      await assert.rejects(load(`password: ${text}`), ({ message }: Error) => {
        assert.match(message, /h.yaml:1:11: option password: the value is a placeholder.*password-file/)
        return !message.includes('S3CRET')
      })
    for (const text of ['a$S3CRET', '$S3CRET/x', '$2b$10$abc', 'a{{b}}'])
      assert.equal((await load(`password: ${text}`)).values.password, text)
  })

  test('a placeholder in data-dir is an error, unless that directory exists', async () => {
    for (const path of [`\${DATA_DIR}`, '$STATE/holdfast', '/srv/$(NODE)', '{{ path }}'])
      await assert.rejects(load(`data-dir: "${path}"`), /option data-dir: .*set HOLDFAST_DATA_DIR/, path)
    assert.equal((await load('data-dir: ./a$b')).values['data-dir'], './a$b')
    mkdirSync('$KEPT')
    assert.match((await load('data-dir: $KEPT')).warnings, /used literally/)
  })

  test('an empty or misspelled variable of a secret is an error, unless the secret is set or waived', async () => {
    for (const [variable, value, secret] of [
      ['HOLDFAST_PASSWORD', '', 'password'],
      ['HOLDFAST_PASSWORD_FILE', '', 'password'],
      ['HOLDFAST_PASWORD', 'x', 'password'],
      ['HOLDFAST_REQUIREPASS', 'x', 'password'],
      ['HOLDFAST_BACKUP_KEY', '', 'backup-key'],
      ['HOLDFAST_BACKUPKEY', KEY, 'backup-key'],
    ] as const) {
      const environment = { [variable]: value }
      await assert.rejects(
        load('', environment),
        new RegExp(`${variable}: .* no ${secret} is set; set HOLDFAST_`),
      )
      await load(`${secret}: "${KEY}"`, environment)
      await load(
        `${secret === 'password' ? 'allow-no-password' : 'allow-unencrypted-backups'}: true`,
        environment,
      )
    }
    await load('', { HOLDFAST_BACKUP_TO: '', HOLDFAST_UNRELATED: 'x', DB_PASSWORD: 'x' })
  })

  test('a node with a password opens the eRaft port only with client certificates, or if forced', async () => {
    const yaml = 'password: x\neraft-port: 8088'
    await assert.rejects(load(yaml), /eraft-port: .* would bypass the password/)
    await load(`${yaml}\nclient-tls-dir: tls\nclient-ca-file: ca.crt`)
    await load(`${yaml}\nforce-insecure-bind: true`)
  })

  test('stray characters cause a warning that does not quote the secret', async () => {
    for (const [text, expected] of [
      ['S3CRET\u00a0x', /no-break/],
      ['$S3CRET/x', /placeholder/],
      ['"S3CRET\\n"', /whitespace/],
      ['“S3CRET”', /quotation marks/],
      ['a$S3CRET', /^$/],
    ] as const) {
      const { warnings } = await load(`password: ${text}`)
      assert.match(warnings, expected)
      assert.doesNotMatch(warnings, /S3CRET/)
    }
  })

  test('~ is expanded unless the literal path holds data', async () => {
    const yaml = 'data-dir: ~/hf\nbackup-to: ~/bk'
    mkdirSync('~/hf', { recursive: true })
    const { values } = await load(yaml, { HOME: '/srv/u' })
    assert.deepEqual([values['data-dir'], values['backup-to']], ['/srv/u/hf', 'file:///srv/u/bk'])
    writeFileSync('~/hf/identity', '')
    const kept = await load(yaml, { HOME: '/srv/u' })
    assert.equal(kept.values['data-dir'], '~/hf')
    assert.match(kept.warnings, /uses ~\/hf literally/)
  })

  test('between a secret and its file option, the source with the higher precedence wins', async () => {
    writeFileSync('password', 'from file\n')
    const direct = await load('password-file: password', { HOLDFAST_PASSWORD: 'direct' })
    assert.equal(await loadPassword(direct), 'direct')
    assert.match(
      direct.warnings,
      /HOLDFAST_PASSWORD: option password overrides password-file \(h.yaml:1:16\)/,
    )
    assert.equal(
      await loadPassword(await load('password: x', { HOLDFAST_PASSWORD_FILE: 'password' })),
      'from file',
    )
    const key = await loadBackupKey(await load('backup-key-file: missing', { HOLDFAST_BACKUP_KEY: KEY }))
    assert.equal(key?.check, BackupKey.parse(KEY)?.check)
  })

  test('encoding and line endings do not change what a file means', async () => {
    const encoders: readonly ((text: string) => Buffer)[] = [
      (text) => Buffer.from(text),
      (text) => Buffer.from(text, 'utf16le'),
      (text) => Buffer.from(text, 'utf16le').swap16(),
    ]
    for (const encode of encoders)
      for (const mark of encode === encoders[0] ? ['', '\uFEFF'] : ['\uFEFF'])
        for (const ending of ['\n', '\r\n', '\r']) {
          const save = (...lines: string[]): Buffer => encode(mark + lines.join(ending) + ending)
          writeFileSync('password', save('pässword', 'second line'))
          writeFileSync('key', save(KEY))
          const resolved = await load(save('# node', 'password-file: password', 'backup-key-file: key'))
          assert.equal(await loadPassword(resolved), 'pässword')
          assert.equal((await loadBackupKey(resolved))?.check, BackupKey.parse(KEY)?.check)
        }
  })

  test('an unusable password file is rejected with the cause; Latin-1 in a config comment is accepted', async () => {
    const resolved = await load(Buffer.from('# für n1\npassword-file: password', 'latin1'))
    for (const [text, expected] of [
      ['pässword', /valid UTF-8/],
      ['\nsecret', /first line of password is empty/],
      ['a\0b\0', /NUL bytes: it is not UTF-8, or UTF-16 with a byte order mark/],
      ['a\0\0\0b\0\0\0', /NUL bytes/],
      ['a'.repeat(5_000), /larger than 4096 bytes/],
    ] as const) {
      writeFileSync('password', text, 'latin1')
      await assert.rejects(loadPassword(resolved), expected)
    }
  })
})
