import assert from 'node:assert/strict'
import { test } from 'node:test'
import { findOwnHost, nodeIdOfAddress } from './member-defaults.ts'

test('a node finds itself in the member list by address or host name', () => {
  const local = { name: 'db-1', addresses: ['127.0.0.1', '10.0.0.2'] }
  const among = (...hosts: string[]): string =>
    findOwnHost(
      hosts.map((host) => ({ host, port: 7400 })),
      local,
    )
  assert.equal(among('10.0.0.1', '10.0.0.2'), '10.0.0.2')
  assert.equal(among('db-10.db.prod.svc', 'db-1.db.prod.svc'), 'db-1.db.prod.svc')
  assert.equal(among('db-2.db.prod.svc'), 'db-1')
  assert.equal(among('db-1.east', 'db-1.west'), 'db-1')
})

test('node IDs derived from addresses are valid and distinct', () => {
  assert.equal(nodeIdOfAddress({ host: '10.0.0.2', port: 7400 }), '10-0-0-2-7400')
  assert.equal(nodeIdOfAddress({ host: '::1', port: 7400 }), '_-1-7400')
  const host = `${'long.'.repeat(20)}example`
  assert.notEqual(nodeIdOfAddress({ host, port: 7400 }), nodeIdOfAddress({ host, port: 7401 }))
})
