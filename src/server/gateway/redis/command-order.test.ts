import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createSimClock } from '../../../../sim/world/clock.ts'
import { createScheduler } from '../../../../sim/world/scheduler.ts'
import type { GroupId } from '../../../base/ids.ts'
import { type DataRequest, internalCommand, type ParsedCommand } from '../../../redis/data-request.ts'
import { error, type Reply } from '../../../state/keys/reply.ts'
import { CommandOrder, type OrderedCommand } from './command-order.ts'
import { MovedCommands } from './moved-commands.ts'

function nameOf(request: DataRequest): string {
  assert.ok(request.kind === 'command')
  return request.args[0] as string
}

const refusal = (): never => assert.fail('nothing fails here')

class Harness {
  readonly started: string[] = []
  readonly answered: string[] = []
  readonly replies = new Map<string, Reply>()
  readonly #open = new Map<string, OrderedCommand>()
  readonly #scheduler = createScheduler()
  configuration = 1
  isCongested = false
  isBacklogged = false
  readonly order = new CommandOrder({
    readLane: 1,
    submit: (command) => this.#submit(command),
    refusal,
    clock: createSimClock(this.#scheduler),
    isCongested: () => this.isCongested,
    isBacklogged: () => this.isBacklogged,
    moved: new MovedCommands({
      clock: createSimClock(this.#scheduler),
      submit: (command, { peer }) => this.#submit(command, peer),
      giveUp: () => {},
    }),
    configuration: () => this.configuration,
  })

  #submit(command: OrderedCommand, peer: GroupId | null = null): void {
    const name = nameOf(command.request)
    this.started.push(peer === null ? name : `${name} to ${peer}`)
    this.#open.set(name, command)
  }

  /** Advances the clock and fires the timers that are due. */
  async pass(ms: number): Promise<void> {
    await this.#scheduler.run({ until: () => false, untilMs: this.#scheduler.nowMs + ms })
  }

  send(name: string, key = 'k'): void {
    const info = { name: 'set', keys: { first: 1, last: 1, step: 1 }, flags: [], docs: { group: 'string' } }
    const command = { kind: 'command', info, args: [name, key] } as unknown as ParsedCommand
    this.order.add(command, name.startsWith('w'), (reply) => {
      this.answered.push(name)
      this.replies.set(name, reply)
    })
  }

  /** Sends an EVAL. Names that differ only in their digits use the same script source. */
  sendScript(name: string): void {
    const args = [name, name.replaceAll(/\d/g, ''), '0']
    this.order.add({ ...internalCommand(['eval']), args }, true, () => {})
  }

  dispatch(name: string, route: number): void {
    this.#open.get(name)?.dispatched(1 as GroupId, route)
  }

  answer(name: string, reply: Reply = null): void {
    const command = this.#open.get(name)
    assert.ok(command !== undefined, `${name} was not started`)
    command.reply(reply)
  }
}

/** A failed command replies with the kind of its failure. */
function orderWith(submit: (command: OrderedCommand) => void): CommandOrder {
  return new CommandOrder({
    readLane: 1,
    submit,
    refusal: ({ kind }) => kind,
    clock: createSimClock(createScheduler()),
    isCongested: () => false,
    isBacklogged: () => false,
    moved: new MovedCommands({ clock: createSimClock(createScheduler()), submit, giveUp: () => {} }),
    configuration: () => 1,
  })
}

const MOVED = error('TRYAGAIN slots of this command are moving to another group: group 2')

test('commands of the same kind run concurrently', () => {
  const harness = new Harness()
  for (const name of ['w1', 'w2', 'w3']) harness.send(name)
  assert.deepEqual(harness.started, ['w1', 'w2', 'w3'])
})

test('a read waits for earlier writes, a write for earlier reads, and nothing is reordered', () => {
  const harness = new Harness()
  for (const name of ['w1', 'w2', 'r1', 'r2', 'w3', 'r3']) harness.send(name)
  assert.deepEqual(harness.started, ['w1', 'w2'])
  harness.answer('w2')
  assert.deepEqual(harness.started, ['w1', 'w2'])
  harness.answer('w1')
  assert.deepEqual(harness.started, ['w1', 'w2', 'r1', 'r2'])
  harness.answer('r1')
  harness.answer('r2')
  assert.deepEqual(harness.started, ['w1', 'w2', 'r1', 'r2', 'w3'])
  harness.answer('w3')
  harness.answer('r3')
  assert.deepEqual(harness.answered, ['w2', 'w1', 'r1', 'r2', 'w3', 'r3'])
})

test('a command starts at once when no other is in flight', () => {
  const harness = new Harness()
  harness.send('w1')
  harness.answer('w1')
  harness.send('r1')
  assert.deepEqual(harness.started, ['w1', 'r1'])
})

test('thousands of held commands that are refused at once do not exhaust the stack', () => {
  const answers: Reply[] = []
  const waiting: OrderedCommand[] = []
  const submit = (command: OrderedCommand): void => {
    if (nameOf(command.request) === 'slow') waiting.push(command)
    else command.fail({ kind: 'overloaded' })
  }
  const order = orderWith(submit)
  const add = (name: string, isWrite: boolean): void =>
    order.add({ kind: 'command', info: {}, args: [name] } as unknown as ParsedCommand, isWrite, (reply) =>
      answers.push(reply),
    )
  add('slow', true)
  for (let count = 0; count < 10_000; count++) add('refused', count % 2 === 1)
  assert.equal(answers.length, 0)
  waiting[0]?.reply(null)
  assert.equal(answers.length, 10_001)
  assert.equal(answers.at(-1), 'overloaded')
})

test('refused commands are resubmitted one by one to another group, ahead of later ones', async () => {
  const harness = new Harness()
  for (const name of ['w1', 'w2', 'w3']) harness.send(name)
  harness.answer('w1', 'v')
  for (const name of ['w2', 'w3']) harness.answer(name, MOVED)
  harness.send('w4')
  await harness.pass(10)
  assert.deepEqual(harness.started, ['w1', 'w2', 'w3', 'w2 to 2'])
  harness.answer('w2')
  await harness.pass(10)
  harness.answer('w3')
  assert.deepEqual(harness.started.slice(4), ['w3 to 2', 'w4'])
  assert.deepEqual(harness.answered, ['w1', 'w2', 'w3'])
})

test('a refused write is not resubmitted after a later write has executed', async () => {
  const harness = new Harness()
  for (const name of ['w1', 'w2', 'w3']) harness.send(name)
  harness.send('w4', 'elsewhere')
  harness.answer('w1', MOVED)
  await harness.pass(10)
  assert.deepEqual(harness.started, ['w1', 'w2', 'w3', 'w4'], 'other commands are in flight')
  harness.answer('w2', 'v')
  for (const name of ['w3', 'w4']) harness.answer(name, MOVED)
  assert.equal(harness.replies.get('w1'), MOVED)
  await harness.pass(10)
  harness.answer('w3')
  await harness.pass(10)
  harness.answer('w4')
  assert.deepEqual(harness.started.slice(4), ['w3 to 2', 'w4 to 2'])
  assert.deepEqual(harness.answered, ['w2', 'w1', 'w3', 'w4'])
})

test('a command that is refused for ten seconds fails', async () => {
  const harness = new Harness()
  harness.send('r1')
  for (let waitedMs = 0; harness.answered.length === 0 && waitedMs < 20_000; waitedMs += 60) {
    harness.answer('r1', MOVED)
    await harness.pass(60)
  }
  assert.deepEqual(harness.answered, ['r1'])
})

test('after a slot changes owner, no command overtakes those sent to the old owner', () => {
  const harness = new Harness()
  harness.send('w1')
  harness.configuration = 2
  harness.send('w2')
  assert.deepEqual(harness.started, ['w1'])
  harness.answer('w1')
  harness.send('w3')
  assert.deepEqual(harness.started, ['w1', 'w2', 'w3'])
})

test('a read whose large reply is discarded is retried with the later reads, before any later write', () => {
  const harness = new Harness()
  const large = 'v'.repeat(100_000)
  for (const name of ['r1', 'r2', 'r3', 'w4']) harness.send(name)
  harness.isBacklogged = true
  harness.answer('r2', large)
  harness.answer('r3', 'old')
  harness.answer('r1', 'small')
  assert.deepEqual([harness.started.length, harness.answered], [3, ['r1']])
  harness.isBacklogged = false
  harness.order.release()
  harness.answer('r2', large)
  harness.answer('r3', 'new')
  assert.deepEqual(harness.started, ['r1', 'r2', 'r3', 'r2', 'r3', 'w4'])
  assert.deepEqual([harness.answered, harness.replies.get('r3')], [['r1', 'r2', 'r3'], 'new'])
})

for (const cause of ['retried', 'redirected', 'on another route'])
  test(`a read that was answered early is repeated if its predecessor is ${cause}`, async () => {
    const harness = new Harness()
    for (const name of ['r1', 'r2']) harness.send(name)
    harness.dispatch('r1', 0)
    harness.dispatch('r2', cause === 'on another route' ? 1 : 0)
    harness.answer('r2', 'old')
    if (cause === 'retried') harness.dispatch('r1', 0)
    if (cause === 'redirected') harness.answer('r1', MOVED)
    await harness.pass(10)
    for (const name of ['r1', 'r2']) harness.answer(name, 'new')
    assert.deepEqual([harness.answered, harness.replies.get('r2')], [['r1', 'r2'], 'new'])
    assert.ok(harness.order.isIdle)
  })

test('on a congested node a connection has only one command in flight', () => {
  const harness = new Harness()
  harness.isCongested = true
  for (const name of ['w1', 'w2', 'w3']) harness.send(name)
  harness.answer('w1')
  assert.deepEqual(harness.started, ['w1', 'w2'])
})

test('long scripts enter the cluster one at a time, so that other clients can write between them', async () => {
  const harness = new Harness()
  const names = ['a1', 'b1', 'a2', 'a3']
  for (const name of names) harness.sendScript(name)
  for (const [at, name] of names.entries()) {
    assert.deepEqual(harness.started, names.slice(0, at + 1))
    await harness.pass(1_000)
    harness.answer(name)
  }
})

test('a script is pipelined after a quick reply, and serialized again after a slow one', async () => {
  const harness = new Harness()
  for (const name of ['a1', 'a2', 'a3']) harness.sendScript(name)
  harness.answer('a1')
  assert.deepEqual(harness.started, ['a1', 'a2', 'a3'])
  await harness.pass(1_000)
  for (const name of ['a2', 'a3']) harness.answer(name)
  for (const name of ['a4', 'a5']) harness.sendScript(name)
  assert.deepEqual(harness.started.slice(3), ['a4'])
})

test('after 64 distinct quick scripts, unknown scripts are pipelined too', () => {
  const harness = new Harness()
  for (let length = 1; length <= 70; length++) harness.sendScript('a'.repeat(length))
  for (let length = 1; length <= 64; length++) harness.answer('a'.repeat(length))
  assert.equal(harness.started.length, 70)
})

test('a read that the log refuses is repeated as a plain read, unless a later write was applied', () => {
  const started: OrderedCommand[] = []
  const reads: Reply[] = []
  const order = orderWith((command) => void started.push(command))
  const atomic = { slot: 0, shards: [], reusesTag: false }
  const commit = (): void =>
    order.add({ kind: 'transaction', watches: [], commands: [], atomic }, true, () => {})
  commit()
  for (const key of ['overtaken', 'repeated']) {
    order.add(internalCommand(['get', key]), false, (reply) => reads.push(reply))
    commit()
  }
  assert.equal(started.length, 5)
  for (const [at, command] of started.splice(0).entries()) {
    if (at === 2) command.reply(null)
    else command.fail({ kind: 'storage', error: new Error('disk full') })
  }
  assert.deepEqual(
    started.map(({ serial, isWrite }) => [serial, isWrite]),
    [[4, false]],
  )
  started[0]?.reply('value')
  assert.deepEqual([reads, order.isIdle], [['storage', 'value'], true])
})
