/** Real graphs in two application instances: long chats, forks, interrupts and large states. */
import { randomBytes } from 'node:crypto'
import { Annotation, Command, interrupt, MessagesAnnotation, START, StateGraph } from '@langchain/langgraph'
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
  for await (const { value } of db.collections.get('langgraph_blocks').scan(rows)) bytes += value.length
  await annotate(`${bytes} bytes of blocks`)
  // A copy for each message would take 500 times the size of the chat.
  expect(bytes).toBeLessThan(20 * texts.join('').length)

  await chats[0].invoke(say(texts[0]), threadOf('other'))
  await new HoldfastSaver(db).deleteThread('long')
  for (const name of await db.collections.list()) expect(await db.collections.get(name).count(rows)).toBe(0)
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
