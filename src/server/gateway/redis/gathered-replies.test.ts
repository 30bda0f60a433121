import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { KvCommand } from '../../../state/keys/command.ts'
import { error, type Reply } from '../../../state/keys/reply.ts'
import type { OperationFailure } from '../../routing/operation.ts'
import { OrderedCommand } from './command-order.ts'
import { GatheredReplies } from './gathered-replies.ts'

const MOVING = error('TRYAGAIN slots of this command are moving to another group')

function gather(isWrite: boolean): {
  readonly gathered: GatheredReplies
  readonly ends: (Reply | string)[]
  readonly released: KvCommand[]
  readonly command: OrderedCommand
  readonly doneBy: () => readonly string[]
} {
  const ends: (Reply | string)[] = []
  const released: KvCommand[] = []
  const order = {
    refusal: ({ kind }: OperationFailure) => `!${kind}`,
    flow: { forecastOf: () => ({ bytes: 0 }), failed: () => {} },
    answered: (command: OrderedCommand, reply: Reply) => command.end(reply),
    reads: { advance: () => {} },
    close: () => {},
    release: () => {},
  }
  const command = new OrderedCommand({} as never, isWrite, 1, order as never, (reply) => ends.push(reply))
  const gathered = new GatheredReplies({
    command,
    count: 2,
    merge: (replies) => replies.length,
    giveUp: (tagged) => released.push(tagged),
  })
  return { gathered, command, ends, released, doneBy: () => [...(command.doneBy ?? [])] }
}

test('the reply is merged from all group replies once the last has arrived', () => {
  const { gathered, ends } = gather(false)
  gathered.from('1').reply(5)
  assert.deepEqual(ends, [])
  gathered.from('2').reply(6)
  assert.deepEqual(ends, [2])
})

test('a write has an unknown outcome if one group executed it and another may not have', () => {
  const some = gather(true)
  some.gathered.from('1').reply('OK')
  some.gathered.from('2').fail({ kind: 'noLeader' })
  assert.deepEqual(some.ends, ['!unknown'])
  const none = gather(true)
  none.gathered.from('1').reply(MOVING)
  none.gathered.from('2').fail({ kind: 'noLeader' })
  assert.deepEqual(none.ends, ['!noLeader'])
})

test('a refusal by one group does not hide that another may have executed the write', () => {
  const lost = gather(true)
  lost.gathered.from('1').fail({ kind: 'noLeader' })
  lost.gathered.from('2').fail({ kind: 'unknown' })
  const moved = gather(true)
  moved.gathered.from('1').reply(MOVING, { kind: 'client', args: ['flushall'], session: null })
  moved.gathered.from('2').fail({ kind: 'noLeader' })
  assert.deepEqual([lost.ends, moved.ends], [['!unknown'], ['!unknown']])
})

test('a refusal of a later attempt does not hide an earlier execution', () => {
  const { gathered, command, ends } = gather(true)
  gathered.from('1').reply('OK')
  command.refuse(MOVING)
  assert.deepEqual(ends, ['!unknown'])
})

test('groups that executed the write are recorded, and a refused session tag is released', () => {
  const { gathered, released, doneBy } = gather(true)
  const tagged: KvCommand = { kind: 'client', args: ['flushall'], session: null }
  gathered.from('1:0-99').reply('OK')
  gathered.from('2:100-199').reply(MOVING, tagged)
  assert.deepEqual(doneBy(), ['1:0-99'])
  assert.deepEqual(released, [tagged])
})
