/** A chat turn: read the user and the last 20 messages, search the user's 100 notes, and commit a message with the user's row. */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { createSimRandom } from '../../sim/world/random.ts'
import type { RequestOptions } from '../application/request-signal.ts'

export const DIMENSION = 384
export const RECENT_MESSAGES = 20
export const HITS = 5
export const CALLERS = 32
const NOTES_PER_USER = 100
const INITIAL_MESSAGES = 100
const TEXT = 'Each message and each note has two hundred bytes. '.repeat(4)

export const LOADS = {
  turns: { title: `Turn, ${CALLERS} callers`, call: 'turn', callers: CALLERS },
  turn: { title: 'Turn, one caller', call: 'turn', callers: 1 },
  get: { title: 'Row by id', call: 'get', callers: 1 },
  recent: { title: 'Last 20', call: 'recent', callers: 1 },
  search: { title: 'Search', call: 'search', callers: 1 },
  gets: { title: `Row by id, ${CALLERS} callers`, call: 'get', callers: CALLERS },
  recents: { title: `Last 20, ${CALLERS} callers`, call: 'recent', callers: CALLERS },
  searches: { title: `Search, ${CALLERS} callers`, call: 'search', callers: CALLERS },
  commit: { title: 'Commit', call: 'commit', callers: 1 },
  update: { title: 'Update', call: 'update', callers: 1 },
} as const
export type LoadName = keyof typeof LOADS
export type CallName = (typeof LOADS)[LoadName]['call']
export const TURN_CALLS = ['get', 'recent', 'search', 'commit'] as const
/** No two callers use one `user` at a time. */
export type Calls = Partial<Record<CallName, (user: number, options?: RequestOptions) => Promise<unknown>>>

export type User = { readonly id: string; readonly name: string; readonly sent: number }
export type Message = {
  readonly id: string
  readonly owner: string
  readonly created: number
  readonly body: string
}
export type Note = {
  readonly id: string
  readonly owner: string
  readonly body: string
  readonly vector: Float32Array
}
export type UserData = { readonly user: User; readonly messages: Message[]; readonly notes: Note[] }
export type Text = { readonly id: string; readonly body: string }

export type ChatStore = {
  load(data: readonly UserData[]): Promise<void>
  get(user: string, options?: RequestOptions): Promise<User | undefined>
  recent(user: string, options?: RequestOptions): Promise<readonly Text[]>
  search?(user: string, vector: Float32Array, options?: RequestOptions): Promise<readonly Text[]>
  /** Writes both rows atomically, and resolves after the sync. */
  commit(user: User, message: Message, options?: RequestOptions): Promise<void>
  /** Sets `sent` in the user's row, and resolves after the sync with the number of updated rows. */
  update(user: User, options?: RequestOptions): Promise<number>
}

const messageOf = (owner: string, created: number): Message => ({
  id: randomUUID(),
  owner,
  created,
  body: TEXT,
})

/** Loads the store. Each call checks its result against the commits so far, so a stale read or a lost write fails the run. */
export async function loadChat(store: ChatStore, users: number): Promise<Calls> {
  const random = createSimRandom('request')
  const data = Array.from({ length: users }, (_user, number) => {
    const owner: string = randomUUID()
    const messages = Array.from({ length: INITIAL_MESSAGES }, (_, at) => messageOf(owner, at + 1))
    const notes = Array.from({ length: NOTES_PER_USER }, () => ({
      id: randomUUID(),
      owner,
      body: TEXT,
      vector: new Float32Array(DIMENSION).map(() => random.next() - 0.5),
    }))
    const user = { id: owner, name: `user${number}`, sent: INITIAL_MESSAGES }
    return { user, messages, notes, newest: messages.at(-1) as Message }
  })
  await store.load(data)
  const stateOf = (user: number): (typeof data)[number] => data[user] ?? assert.fail(`no user ${user}`)
  const check = (rows: readonly Text[] | undefined, length: number, firstId: string): void => {
    assert.equal(rows?.length, length)
    assert.equal(rows[0]?.id, firstId)
    assert.equal(rows.at(-1)?.body, TEXT)
  }
  const steps = {
    get: async (user, options) =>
      assert.equal((await store.get(stateOf(user).user.id, options))?.sent, stateOf(user).user.sent),
    recent: async (user, options) =>
      check(await store.recent(stateOf(user).user.id, options), RECENT_MESSAGES, stateOf(user).newest.id),
    search: async (user, options) => {
      const { id, owner, vector } = stateOf(user).notes[Math.floor(random.next() * NOTES_PER_USER)] as Note
      check(await store.search?.(owner, vector, options), HITS, id)
    },
    commit: (user, options) => {
      const state = stateOf(user)
      state.user = { ...state.user, sent: state.user.sent + 1 }
      state.newest = messageOf(state.user.id, state.user.sent)
      return store.commit(state.user, state.newest, options)
    },
    update: async (user, options) => {
      const state = stateOf(user)
      state.user = { ...state.user, sent: state.user.sent + 1 }
      assert.equal(await store.update(state.user, options), 1)
    },
  } satisfies Calls
  const { search: _search, ...withoutSearch } = steps
  if (store.search === undefined) return withoutSearch
  return {
    ...steps,
    turn: async (user, options) => {
      for (const call of TURN_CALLS) await steps[call](user, options)
    },
  }
}
