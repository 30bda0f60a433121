/** Sends every command in the table as each kind of client. The test fails for a command without a declared privilege. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { encodeRequest } from '../../../test/compatibility/differential/resp-request.ts'
import { connectStubbed, createStubServer } from '../../../test/compatibility/differential/stub-connection.ts'
import type { CommandInfo } from '../../state/keys/command-info.ts'
import { OK } from '../../state/keys/reply.ts'
import { REDIS_COMMANDS } from '../redis-commands.ts'
import { CATEGORIES, categoriesOf, UNSUPPORTED_COMMANDS } from './categories.ts'
import { PRIVILEGES } from './command-privileges.ts'

/** A container that needs a subcommand is not itself callable. */
const COMMANDS = REDIS_COMMANDS.entries.flatMap(({ info, subcommands }) =>
  subcommands.length === 0 || info.arity === -1 ? [info, ...subcommands] : subcommands,
)
const PUBLIC = ['auth', 'hello', 'quit', 'reset']
const USERS = [
  'reader on >secret ~* &* +@read',
  'everything on >secret ~* &* +@all',
  'elsewhere on >secret ~other &other +@all',
  'operator on >secret role:admin',
]

const hasKeys = (info: CommandInfo): boolean => info.keys !== null || info.findKeys !== undefined
const hasChannels = ({ name }: CommandInfo): boolean => /^[ps]?(subscribe|publish)$/.test(name)
const needsAdminRole = ({ name }: CommandInfo): boolean =>
  /^(holdfast\.\w+\|(?!help)|resume$|scrub$|acl\|(set|del)user$)/.test(name)

/** Builds a call of the command. Its arguments are `1`, which is valid as a key, a channel and a key count. */
function callOf({ name, arity }: CommandInfo): string[] {
  if (name === 'holdfast.once') return [name, '0'.repeat(32), '1', '1', '1', 'set', '1', '1']
  if (name === 'xread') return [name, 'streams', '1', '0']
  if (name === 'xreadgroup') return [name, 'group', 'g', 'c', 'streams', '1', '0']
  const words = name.split('|')
  const count = /^(eval|fcall)/.test(name) ? 4 : Math.abs(arity)
  return [...words, ...Array<string>(count - words.length).fill('1')]
}

test('every command declares its privilege and its categories', () => {
  assert.deepEqual([...PRIVILEGES.keys()].sort(), COMMANDS.map(({ name }) => name).sort())
  for (const info of COMMANDS) {
    const kind = PRIVILEGES.get(info.name)?.kind
    assert.equal(kind === 'keys', hasKeys(info), info.name)
    assert.equal(kind === 'public', info.flags.includes('no_auth'), info.name)
    assert(!UNSUPPORTED_COMMANDS.has(info.name), info.name)
    for (const category of categoriesOf(info)) assert(CATEGORIES.includes(category.slice(1)), info.name)
  }
})

test(`each of ${COMMANDS.length} commands is allowed or denied according to the client's permissions`, async () => {
  const server = createStubServer(REDIS_COMMANDS, 'secret')
  let executed = 0
  /** Sends the commands on a new connection and returns the reply to the last. */
  const send = async (...commands: readonly (readonly string[])[]): Promise<string> => {
    const client = connectStubbed(server, (_command, respond) => {
      executed += 1
      respond(OK)
    })
    let reply = ''
    for (const command of commands) {
      client.receive(encodeRequest(command))
      await client.settle()
      reply = client.take()
    }
    client.connection.closed()
    server.closeSession(client.connection.session.id)
    server.unpauseClients()
    return reply
  }
  for (const user of USERS)
    assert.equal(await send(['auth', 'secret'], ['acl', 'setuser', ...user.split(' ')]), '+OK\r\n')

  const isRead = ({ flags, docs }: CommandInfo): boolean =>
    flags.includes('readonly') && docs.group !== 'scripting'
  const namesData = (info: CommandInfo): boolean =>
    hasKeys(info) || hasChannels(info) || info.name === 'holdfast.once' || info.name === 'monitor'
  const columns: readonly (readonly [
    login: string,
    refusal: string,
    allows: (info: CommandInfo) => boolean,
  ])[] = [
    ['', 'NOAUTH', () => false],
    ['operator wrong', 'NOAUTH', () => false],
    ['reader secret', 'NOPERM', isRead],
    ['elsewhere secret', 'NOPERM', (info) => !needsAdminRole(info) && !namesData(info)],
    ['everything secret', 'NOPERM', (info) => !needsAdminRole(info) && info.name !== 'monitor'],
    ['operator secret', '', () => true],
    ['default secret', '', () => true],
  ]
  for (const [login, refusal, allows] of columns) {
    const before = login === '' ? [] : [['auth', ...login.split(' ')]]
    for (const info of COMMANDS) {
      executed = 0
      const reply = await send(...before, callOf(info))
      const found = /^-(?:EXECABORT .*: )?(NOPERM|NOAUTH)(?! HELLO)/.exec(reply)?.[1] ?? 'allowed'
      // HOLDFAST.CALL is authorized per operation, not as a command (test/integration/security/connect-privileges.test.ts).
      const isCall = info.name === 'holdfast.call'
      const expected =
        PUBLIC.includes(info.name) || allows(info) || (isCall && refusal !== 'NOAUTH') ? 'allowed' : refusal
      assert.equal(found, expected, `${info.name} as '${login}': ${reply}`)
      if (expected !== 'allowed') assert.equal(executed, 0, info.name)
    }
  }
})
