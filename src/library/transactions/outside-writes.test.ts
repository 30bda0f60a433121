import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { TableEntry } from '../../redis/command-table.ts'
import { REDIS_COMMANDS } from '../../redis/redis-commands.ts'
import { mayWriteKeys } from './outside-writes.ts'

test('the client classifies each data command as the command table does', () => {
  for (const { info, isRead, run } of REDIS_COMMANDS.entries as readonly TableEntry[])
    if (run === null && (isRead || info.flags.includes('write')))
      assert.equal(mayWriteKeys([info.name.toUpperCase()]), !isRead, info.name)
})
