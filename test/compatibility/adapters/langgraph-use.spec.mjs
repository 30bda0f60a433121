/** Real graphs in two application instances: long chats, forks, interrupts and large states. */
import { randomBytes } from 'node:crypto'
import {
  Annotation,
  Command,
  DeltaChannel,
  interrupt,
  MessagesAnnotation,
  START,
  StateGraph,
} from '@langchain/langgraph'
import { emptyCheckpoint } from '@langchain/langgraph-checkpoint'
import { expect, test } from 'vitest'
import { HoldfastSaver } from '../../../src/adapters/langgraph.ts'
import { startDatabase } from './database.mjs'

const TURNS = 500
const handles = await startDatabase()
const [db] = handles

const graphsOf = (state, node) =>
  handles.map((handle) =>
    new StateGraph(state)
      .addNode('reply', node)
      .addEdge(START, 'reply')
      .compile({ checkpointer: new HoldfastSaver(handle) }),
  )
const chats = graphsOf(MessagesAnnotation, ({ messages }) => ({
  messages: [{ role: 'assistant', content: `Re: ${messages.at(-1).content}` }],
}))
const threadOf = (id) => ({ configurable: { thread_id: id } })
const say = (content) => ({ messages: [{ role: 'user', content }] })
const textsAt = async (config) =>
  (await chats[0].getState(config)).values.messages.map(({ content }) => content)

test('a chat of 500 turns keeps every message and its history, without a copy for each step', async ({
  annotate,
}) => {
  const [thread, texts] = [threadOf('long'), []]
  for (let turn = 0; turn < TURNS; turn++) {
    const text = `Question ${turn}. `.padEnd(1_000, 'More détail. ')
    await chats[turn % 2].invoke(say(text), thread)
    texts.push(text, `Re: ${text}`)
  }
  expect(await textsAt(thread)).toEqual(texts)
  const [early] = await Array.fromAsync(chats[0].getStateHistory(thread, { filter: { step: 28 } }))
  expect(await textsAt(early.config)).toEqual(texts.slice(0, 20))

  let bytes = 0
  const rows = { where: { thread: 'long' } }
  for await (const { value } of db.tables.get('langgraph_blocks').scan(rows)) bytes += value.length
  await annotate(`${bytes} bytes of blocks`)
  // A copy for each message would take 500 times the size of the chat.
  expect(bytes).toBeLessThan(20 * texts.join('').length)

  await chats[0].invoke(say(texts[0]), threadOf('other'))
  await new HoldfastSaver(db).deleteThread('long')
  for (const name of await db.tables.list()) expect(await db.tables.get(name).count(rows)).toBe(0)
  expect(await textsAt(threadOf('other'))).toEqual(texts.slice(0, 2))
})

test('forks of one checkpoint keep their own values', async () => {
  const thread = threadOf('forks')
  const continueFrom = async (config, text) => {
    await chats[1].invoke(say(text), config)
    return (await chats[1].getState(thread)).config
  }
  const root = await continueFrom(thread, 'root')
  const [left, right] = [await continueFrom(root, 'left'), await continueFrom(root, 'right')]
  expect(await textsAt(left)).toEqual(['root', 'Re: root', 'left', 'Re: left'])
  expect(await textsAt(right)).toEqual(['root', 'Re: root', 'right', 'Re: right'])
  expect(await textsAt(await chats[0].updateState(left, undefined, '__copy__'))).toEqual(await textsAt(left))
})

test('another instance resumes each interrupt', async () => {
  const graphs = graphsOf(Annotation.Root({ answers: Annotation() }), () => ({
    answers: [interrupt('first?'), interrupt('second?')],
  }))
  const thread = threadOf(7)
  await graphs[0].invoke({ answers: [] }, thread)
  await graphs[1].invoke(new Command({ resume: 'yes' }), thread)
  expect((await graphs[0].getState(thread)).tasks[0].interrupts).toMatchObject([{ value: 'second?' }])
  expect(await graphs[0].invoke(new Command({ resume: 'no' }), thread)).toEqual({ answers: ['yes', 'no'] })
})

test('a state can outgrow the limit of one value', async () => {
  const images = Array.from({ length: 3 }, () => randomBytes(3 << 20).toString('hex'))
  const state = Annotation.Root({
    images: Annotation({ reducer: (all, more) => all.concat(more), default: () => [] }),
  })
  const graphs = graphsOf(state, (current) => ({ images: [images[current.images.length]] }))
  for (const _ of images) await graphs[0].invoke({ images: [] }, threadOf('images'))
  const { values } = await graphs[1].getState(threadOf('images'))
  expect(values.images.join() === images.join()).toBe(true)
})

const saver = new HoldfastSaver(db)
const countOf = (table, thread) => db.tables.get(`langgraph_${table}`).count({ where: { thread } })

test('prune keeps the latest state of a trimmed chat, also while it runs', async () => {
  const lines = Annotation({ reducer: (all, more) => all.concat(more).slice(-40), default: () => [] })
  const [, graph] = graphsOf(Annotation.Root({ lines }), () => ({ lines: ['reply'] }))
  const [thread, texts] = [threadOf('trimmed'), []]
  for (let turn = 0; turn < 60; turn++) {
    texts.push(`${turn}`.padEnd(1_000, '.'), 'reply')
    const [state] = await Promise.all([
      graph.invoke({ lines: [texts.at(-2)] }, thread),
      turn > 40 && saver.prune(['trimmed']),
    ])
    expect(state.lines).toEqual(texts.slice(-40))
  }
  await saver.prune(['trimmed', 'absent'])
  const history = await Array.fromAsync(graph.getStateHistory(thread))
  expect(history.map(({ values, parentConfig }) => [values.lines, parentConfig])).toEqual([
    [texts.slice(-40), undefined],
  ])
  expect(await countOf('blocks', 'trimmed')).toBeLessThanOrEqual(3)
  await saver.prune(['trimmed'], { strategy: 'delete' })
  for (const table of ['checkpoints', 'blocks', 'writes']) expect(await countOf(table, 'trimmed')).toBe(0)
})

test('prune keeps an interrupted subgraph, and deletes a finished one', async () => {
  const state = Annotation.Root({ answer: Annotation() })
  const inner = new StateGraph(state)
    .addNode('ask', () => ({ answer: interrupt('?') }))
    .addEdge(START, 'ask')
    .compile()
  const [graph] = graphsOf(state, inner)
  await graph.invoke({ answer: '' }, threadOf('nested'))
  await saver.prune(['nested'])
  expect(await countOf('checkpoints', 'nested')).toBe(2)
  expect(await graph.invoke(new Command({ resume: 'yes' }), threadOf('nested'))).toEqual({ answer: 'yes' })
  await saver.prune(['nested'])
  expect([await countOf('checkpoints', 'nested'), await countOf('writes', 'nested')]).toEqual([1, 0])
})

test('prune deletes nothing if a thread has a DeltaChannel', async () => {
  const lines = new DeltaChannel((all, writes) => [...all, ...writes.flat()])
  const [graph] = graphsOf(Annotation.Root({ lines }), () => ({ lines: ['reply'] }))
  await graph.invoke({ lines: ['first'] }, threadOf('delta'))
  await chats[0].invoke(say('first'), threadOf('plain'))
  await expect(saver.prune(['plain', 'delta'])).rejects.toMatchObject({ threadIds: ['delta'] })
  expect(await countOf('checkpoints', 'plain')).toBe(3)
  expect((await graph.getState(threadOf('delta'))).values.lines).toEqual(['first', 'reply'])
})

/** Saves a checkpoint with one pending write. It has no blocks, whose absence would reveal its deletion. */
async function saveStep(parent, id) {
  const config = await saver.put(
    parent,
    { ...emptyCheckpoint(), id },
    { source: 'loop', step: 0, parents: {} },
    {},
  )
  await saver.putWrites(config, [['lines', id]], 'task')
  return config
}

test('getTuple returns the next checkpoint, with its writes, if a prune deletes the one that it is reading', async () => {
  const first = await saveStep(threadOf('raced'), 'a')
  let pruned
  // The reader deserializes the checkpoint's row before it reads the writes.
  const serde = {
    async loadsTyped(type, bytes) {
      pruned ??= saveStep(first, 'b').then(() => saver.prune(['raced']))
      await pruned
      return saver.serde.loadsTyped(type, bytes)
    },
  }
  const { checkpoint, pendingWrites } = await new HoldfastSaver(db, { serde }).getTuple(threadOf('raced'))
  expect([checkpoint.id, pendingWrites]).toEqual(['b', [['task', 'lines', 'b']]])
})

test('list skips the checkpoints that a prune deletes during the iteration', async () => {
  await saveStep(await saveStep(threadOf('listed'), 'a'), 'b')
  const seen = []
  for await (const { pendingWrites } of saver.list(threadOf('listed'))) {
    seen.push(pendingWrites)
    await saver.prune(['listed'])
  }
  expect(seen).toEqual([[['task', 'lines', 'b']]])
})
