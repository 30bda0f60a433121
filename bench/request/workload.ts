/** A chat turn: read the user and the last 20 messages, search the user's 100 notes, and commit a message with the user's row. */
import assert from 'node:assert/strict'
import { createSimRandom } from '../../sim/world/random.ts'

export const DIMENSION = 384
export const RECENT_MESSAGES = 20
export const HITS = 5
export const CALLERS = 32
const NOTES_PER_USER = 100
const INITIAL_MESSAGES = 100
const MESSAGES_PER_USER_MAX = 1_000_000
const TEXT = 'Each message and each note has two hundred bytes. '.repeat(4)

export const LOADS = {
  turns: { title: `Turn, ${CALLERS} callers`, call: 'turn', callers: CALLERS },
  turn: { title: 'Turn, one caller', call: 'turn', callers: 1 },
  get: { title: 'Row by id', call: 'get', callers: 1 },
  recent: { title: 'Last 20', call: 'recent', callers: 1 },
  search: { title: 'Search', call: 'search', callers: 1 },
  commit: { title: 'Commit', call: 'commit', callers: 1 },
} as const
export type LoadName = keyof typeof LOADS
export type CallName = (typeof LOADS)[LoadName]['call']
/** No two callers use one `user` at a time. `caller` selects a connection. */
export type Calls = Partial<Record<CallName, (user: number, caller: number) => Promise<unknown>>>

export type User = { readonly id: number; readonly name: string; readonly sent: number }
export type Message = {
  readonly id: number
  readonly owner: number
  readonly created: number
  readonly body: string
}
export type Note = {
  readonly id: number
  readonly owner: number
  readonly body: string
  readonly vector: Float32Array
}
export type UserData = { readonly user: User; readonly messages: Message[]; readonly notes: Note[] }
export type Text = { readonly id: number; readonly body: string }

export type ChatStore = {
  load(data: readonly UserData[]): Promise<void>
  get(user: number, caller: number): Promise<User | undefined>
  recent(user: number, caller: number): Promise<readonly Text[]>
  search?(user: number, vector: Float32Array, caller: number): Promise<readonly Text[]>
  /** Writes both rows atomically, and resolves after the sync. */
  commit(user: User, message: Message, caller: number): Promise<void>
}

const userOf = (id: number, sent: number): User => ({ id, name: `user${id}`, sent })
const messageOf = (owner: number, created: number): Message => ({
  id: owner * MESSAGES_PER_USER_MAX + created,
  owner,
  created,
  body: TEXT,
})

/** Loads the store. Each call checks its result against the commits so far, so a stale read or a lost write fails the run. */
export async function loadChat(store: ChatStore, users: number): Promise<Calls> {
  const random = createSimRandom('request')
  const data = Array.from({ length: users }, (_user, owner) => ({
    user: userOf(owner, INITIAL_MESSAGES),
    messages: Array.from({ length: INITIAL_MESSAGES }, (_, at) => messageOf(owner, at + 1)),
    notes: Array.from({ length: NOTES_PER_USER }, (_, at) => ({
      id: owner * NOTES_PER_USER + at,
      owner,
      body: TEXT,
      vector: new Float32Array(DIMENSION).map(() => random.next() - 0.5),
    })),
  }))
  await store.load(data)
  const stateOf = (user: number): (typeof data)[number] => data[user] ?? assert.fail(`no user ${user}`)
  const check = (rows: readonly Text[] | undefined, length: number, firstId: number): void => {
    assert.equal(rows?.length, length)
    assert.equal(rows[0]?.id, firstId)
    assert.equal(rows.at(-1)?.body, TEXT)
  }
  const steps = {
    get: async (user, caller) => assert.equal((await store.get(user, caller))?.sent, stateOf(user).user.sent),
    recent: async (user, caller) =>
      check(await store.recent(user, caller), RECENT_MESSAGES, messageOf(user, stateOf(user).user.sent).id),
    search: async (user, caller) => {
      const { id, vector } = stateOf(user).notes[Math.floor(random.next() * NOTES_PER_USER)] as Note
      check(await store.search?.(user, vector, caller), HITS, id)
    },
    commit: (user, caller) => {
      const state = stateOf(user)
      state.user = userOf(user, state.user.sent + 1)
      return store.commit(state.user, messageOf(user, state.user.sent), caller)
    },
  } satisfies Calls
  if (store.search === undefined) return { get: steps.get, recent: steps.recent, commit: steps.commit }
  const inOrder = Object.values(steps)
  return {
    ...steps,
    turn: async (user, caller) => {
      for (const step of inOrder) await step(user, caller)
    },
  }
}
