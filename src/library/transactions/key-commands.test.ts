import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { TableEntry } from '../../redis/command-table.ts'
import { REDIS_COMMANDS } from '../../redis/redis-commands.ts'
import { commandKeys } from '../../state/keys/command-keys.ts'
import { keysReadBy, mayWriteKeys } from './key-commands.ts'

const DATA_COMMANDS = (REDIS_COMMANDS.entries as readonly TableEntry[]).filter(({ run }) => run === null)

test('the client classifies each data command as the command table does', () => {
  for (const { info, isRead } of DATA_COMMANDS)
    if (isRead || info.flags.includes('write'))
      assert.equal(mayWriteKeys([info.name.toUpperCase()]), !isRead, info.name)
})

test('the client finds the keys of each read as the command table does', () => {
  const subcommands = ['object encoding a', 'memory usage a', 'xinfo stream a']
  for (const args of subcommands.map((line) => line.split(' '))) assert.deepEqual(keysReadBy(args), ['a'])
  for (const { info, isRead } of DATA_COMMANDS) {
    if (!isRead || /^(holdfast\.|object|memory|xinfo)/.test(info.name)) continue
    const words = info.name === 'xread' ? 'count 1 streams a b 0 0' : '2 3 a b c d'
    const args = [info.name, ...words.split(' ')]
    assert.deepEqual(keysReadBy(args), commandKeys(info, args), info.name)
  }
})
