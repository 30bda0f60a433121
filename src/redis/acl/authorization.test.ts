import assert from 'node:assert/strict'
import { test } from 'node:test'
import { encodeRequest } from '../../../test/compatibility/differential/resp-request.ts'
import { connectStubbed, createStubServer } from '../../../test/compatibility/differential/stub-connection.ts'
import { OK } from '../../state/keys/reply.ts'
import { REDIS_COMMANDS } from '../redis-commands.ts'

/** A connection of `default`, on a server with the admin `boss` and the restricted user `app`. */
async function begin() {
  const server = createStubServer(REDIS_COMMANDS, 'root-secret')
  const audited: string[] = []
  server.access.audit = ({ action, target, outcome }) => {
    audited.push([action, target, outcome].filter(Boolean).join(' '))
  }
  const client = connectStubbed(server, (_command, respond) => respond(OK), {
    transact: ({ commands }, respond) => respond(commands.map(() => OK)),
  })
  /** Returns the reply to the last line. */
  const call = async (...lines: readonly string[]): Promise<string> => {
    for (const line of lines) {
      client.take()
      client.receive(encodeRequest(line.split(' ')))
      await client.settle()
    }
    return client.take()
  }
  await call('AUTH root-secret', 'ACL SETUSER boss on >pw role:admin', 'ACL SETUSER app on >pw +config')
  return { server, audited, call }
}

test('a queued command is checked after the logins and ACL changes ahead of it', async () => {
  for (const loss of ['ACL SETUSER boss -role:admin', 'AUTH app pw']) {
    const { server, call } = await begin()
    const queue = [loss, 'ACL SETUSER app role:admin', 'HOLDFAST.BACKUP CREATE', 'CLIENT KILL USER root']
    assert.match(
      await call('AUTH boss pw', 'MULTI', ...queue, 'EXEC'),
      /^\*4\r\n\+OK\r\n(-NOPERM .*\r\n){3}$/,
    )
    assert.equal(server.access.permissionsOf('app')?.isAdmin, false)
  }
})

test('the audit log has the commands that ran, and the parameters of CONFIG SET without their values', async () => {
  const { audited, call } = await begin()
  await call('MULTI', 'FLUSHDB', 'CLIENT KILL USER app', 'DISCARD')
  await call('MULTI', 'SWAPDB 0 1', 'CLIENT KILL USER app', 'EXEC', 'FUNCTION FLUSH')
  await call('CONFIG SET RequirePass new-secret', 'CONFIG SET misplaced-secret 1')
  await call('AUTH app pw', 'CONFIG SET requirepass mine')
  assert.deepEqual(audited, [
    'SWAPDB allowed',
    'CLIENT KILL allowed',
    'FUNCTION FLUSH allowed',
    'CONFIG SET requirepass allowed',
    'CONFIG SET failed',
    'CONFIG SET denied',
  ])
})

test('error messages report a missing user name and a missing admin role', async () => {
  const { call } = await begin()
  assert.match(await call('ACL SETUSER >app-secret on'), /^-ERR ACL SETUSER needs a user name/)
  assert.match(await call('AUTH app pw', 'HOLDFAST.PLACEMENT SHOW'), /it requires the admin role/)
})

for (const [earlier, later, args] of [
  ['holdfast.qclaim', 'holdfast.qlease', 'q 1 1000'],
  ['holdfast.qadd', 'holdfast.qenqueue', 'q data'],
  ['holdfast.qremove', 'holdfast.qclear', 'q failed 0'],
])
  test(`a denial of ${earlier} covers ${later}, unless a rule allows that`, async () => {
    const { call } = await begin()
    for (const [rules, reply] of [
      [`+@all -${earlier}`, /no permissions/],
      [`-@all +${earlier}`, /no permissions/],
      [`+@all +${later} -${earlier}`, /^\+OK/],
      [`+@all -${earlier} +${later}`, /^\+OK/],
      [`+@all -${earlier} +@write`, /^\+OK/],
    ] as const)
      assert.match(await call(`ACL SETUSER app ~* ${rules}`, `ACL DRYRUN app ${later} ${args}`), reply, rules)
  })
