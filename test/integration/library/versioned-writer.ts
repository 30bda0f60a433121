/**
 * The writer thread of direct-history.test.ts. It changes what the name `rows` means, one step at a time and through a socket,
 * and numbers the resulting states. Shared memory tells the readers at once which state it has begun, and which was acknowledged.
 */
import assert from 'node:assert/strict'
import { parentPort, workerData } from 'node:worker_threads'
import { Redis } from 'ioredis'
import { connect, type Database } from '../../../src/index.ts'
import { slotOf } from '../../../src/state/keys/slot.ts'

/** The rows of a table all have `value` in `field`. */
export type Contents = { readonly field: string; readonly value: number; readonly hasExtra: boolean }
/** `rows` is null while no table has the name. `key` is the value of the key `{t}key`. */
export type State = { readonly rows: Contents | null; readonly key: number }
export type Step = keyof typeof STEPS
/** The writer connects to `port` if it is new, runs the steps, and replies with the states that they have passed through. */
export type Request = { readonly port: number; readonly steps: readonly Step[] }
export type WriterData = {
  readonly begun: Int32Array
  readonly acknowledged: Int32Array
  readonly rowCount: number
}

/** A commit with this many keys is written in several steps (replica/apply/stepped-command.ts). */
const LARGE_COMMIT_KEYS = 3_000
const SLOT = slotOf('{t}key')

const { begun, acknowledged, rowCount } = workerData as WriterData
const ids = Array.from({ length: rowCount }, (_, at) => at + 1)
const port = parentPort ?? assert.fail('this module runs in a worker thread')
let connection: { readonly port: number; readonly db: Database } | undefined
let state: State = { rows: null, key: 0 }
let states: State[] = []
let lastValue = 0
let group = 1

const contents = (): Contents => state.rows ?? assert.fail('the table has no name')

async function change(next: Partial<State>, call: () => Promise<unknown>): Promise<void> {
  state = { ...state, ...next }
  states.push(state)
  const version = Atomics.add(begun, 0, 1) + 1
  await call()
  Atomics.store(acknowledged, 0, version)
}

/** Creates a table with new contents. No reader uses its name. */
async function create(db: Database, name: string): Promise<Contents> {
  const value = ++lastValue
  const table = await db.tables.create(name, { schema: { n: 'integer' }, hashTag: 't' })
  await table.insert(ids.map((id) => ({ id, n: value })))
  return { field: 'n', value, hasExtra: false }
}

function update(db: Database): Promise<void> {
  const rows = { ...contents(), value: ++lastValue }
  return change({ rows }, () => db.tables.get('rows').update(ids, { [rows.field]: rows.value }))
}

/** Sends HOLDFAST.PLACEMENT, and updates the rows until the cluster has carried out the change. */
async function place(db: Database, ...words: (string | number)[]): Promise<void> {
  const redis = new Redis({ host: '127.0.0.1', port: connection?.port as number })
  try {
    for (let command = words; ; command = ['SHOW']) {
      const reply = (await redis.call('HOLDFAST.PLACEMENT', ...command)) as string
      const { moves, changes } = JSON.parse(reply) as Record<'moves' | 'changes', unknown[]>
      await update(db)
      if (moves.length + changes.length === 0) return
    }
  } finally {
    redis.disconnect()
  }
}

const STEPS = {
  update,
  async create(db: Database): Promise<void> {
    await db.keys.set('{t}key', 0)
    await change({ rows: await create(db, 'next') }, () => db.tables.rename('next', 'rows'))
  },
  /** The former table stays loaded, so a reader with an outdated permit would still find its rows. */
  async rename(db: Database): Promise<void> {
    const rows = await create(db, 'next')
    await change({ rows: null }, () => db.tables.rename('rows', `former_${rows.value}`))
    await change({ rows }, () => db.tables.rename('next', 'rows'))
  },
  async alter(db: Database): Promise<void> {
    const { field } = contents()
    const renamed = `n${++lastValue}`
    const alter = (altered: Partial<Contents>, call: () => Promise<unknown>): Promise<void> =>
      change({ rows: { ...contents(), ...altered } }, call)
    await alter({ hasExtra: true }, () => db.tables.addField('rows', 'extra', 'boolean', { default: true }))
    await update(db)
    await alter({ field: renamed }, () => db.tables.renameField('rows', field, renamed))
    await update(db)
    await alter({ hasExtra: false }, () => db.tables.dropField('rows', 'extra'))
  },
  async restore(db: Database): Promise<void> {
    const rows = contents()
    const snapshot = `at_${++lastValue}`
    await db.snapshots.create('rows', snapshot)
    await update(db)
    await change({ rows }, () => db.snapshots.restore({ table: 'rows', snapshot }, 'rows', { replace: true }))
  },
  largeCommit(db: Database): Promise<void> {
    const rows = { ...contents(), value: ++lastValue }
    const commit = db.atomic().updateRows('rows', ids, { [rows.field]: rows.value })
    for (let at = 0; at < LARGE_COMMIT_KEYS; at++) commit.set(`{t}filler:${at}`, rows.value)
    return change({ rows, key: rows.value }, () => commit.set('{t}key', rows.value).commit())
  },
  addGroup: (db: Database): Promise<void> => place(db, 'ADDGROUP'),
  move(db: Database): Promise<void> {
    group = 3 - group
    return place(db, 'MOVE', SLOT, SLOT, group, 'FORCE')
  },
}

async function run(request: Request): Promise<void> {
  if (connection?.port !== request.port) {
    await connection?.db.close()
    connection = { port: request.port, db: await connect(`holdfast://127.0.0.1:${request.port}`) }
  }
  states = []
  for (const step of request.steps) await STEPS[step](connection.db)
  port.postMessage(states)
}

// A rejection ends the thread, and the test receives it as an error.
port.on('message', (request: Request) => void run(request))
