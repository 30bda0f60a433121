/** One of the two nodes of procedure-model.test.ts. It runs random functions, and reports its state in a form that can be compared. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type Database, type Job, type JobInfo, open, type Row } from '../../../../src/index.ts'
import { createTables } from '../../../compatibility/upgrade/create-tables.ts'
import { GeneratedIds } from '../../../compatibility/upgrade/generated-ids.ts'
import { RelationModel } from '../../tables/relation-model.ts'
import { type Drawn, RELATED_ROWS } from './draw-functions.ts'
import { procedureNameOf, RULED, SCOPES, type Scope } from './model-tables.ts'
import {
  type Argument,
  AUTO_TABLE,
  type Failure,
  failureOf,
  isFailure,
  isViolation,
  isWrite,
  QUEUES,
  runFunction,
} from './run-function.ts'

/** The result of each call of a function, or the error that its caller has received. */
export type Outcome = readonly unknown[] | Failure

type JobFate = 'completed job' | 'job left to its handler' | 'retried job'

const BACKOFF_MS = 3_600_000
const ROWS_MAX = 16_384
const JOB_STATES = ['waiting', 'delayed'] as const

export class ModelNode {
  readonly db: Database
  readonly #usesProcedures: boolean
  readonly #ids = new GeneratedIds()
  readonly #handles = new Map<Scope, Row>()

  private constructor(db: Database, usesProcedures: boolean) {
    this.db = db
    this.#usesProcedures = usesProcedures
  }

  static async start(stack: AsyncDisposableStack, seed: number, usesProcedures: boolean): Promise<ModelNode> {
    const db = stack.use(
      await open({
        dataDir: ':memory:',
        listen: { milvus: 0 },
        onLog: (entry) => entry.level === 'error' && console.error(entry),
        ...(usesProcedures && { procedures: join(import.meta.dirname, 'run-function.ts') }),
      }),
    )
    await createTables(db, db.endpoints.milvus?.port ?? assert.fail())
    await db.tables.create(RULED.name, RULED.options as {})
    for (const { family, isSharded, tables } of SCOPES) {
      if (family === 'references')
        for (const [name, options] of Object.entries(tables)) await db.tables.create(name, options as {})
      if (family !== 'relations') continue
      using model = new RelationModel(db, { seed, isSharded, sizes: RELATED_ROWS })
      await model.load()
    }
    return new ModelNode(db, usesProcedures)
  }

  /** The procedures are called at once, so that they share a frame. The transactions run in the same order, one after another. */
  async run(functions: readonly Drawn[], job?: Job<unknown>): Promise<Outcome[]> {
    const ids = this.#ids.entries
    const pending: Promise<Outcome>[] = []
    for (const [at, { scope, tenant, ...own }] of functions.entries()) {
      const argument: Argument = { ...own, ids, ...(at === 0 && job && { job }) }
      const ended = this.#usesProcedures
        ? (this.db.procedures.call(procedureNameOf(scope), argument, { tenant }) as Promise<unknown[]>)
        : this.db.transaction((tx) => runFunction(tx, argument, (name) => this.#handlesOf(scope)[name]))
      pending.push(ended.catch(failureOf))
      if (!this.#usesProcedures) await pending.at(-1)
    }
    return (await Promise.all(pending)).map((outcome, at) =>
      this.#comparable(functions[at] as Drawn, outcome),
    )
  }

  /** Runs the functions in the handler of a job, which the first of them completes. The handler returns even if that has failed. */
  async runInHandler(functions: readonly Drawn[]): Promise<{ outcomes: Outcome[]; job: JobFate }> {
    const queue = this.db.queues.get(QUEUES.leased)
    const id = await queue.add(null)
    const { promise, resolve, reject } = Promise.withResolvers<{ outcomes: Outcome[]; isLeft: boolean }>()
    const handle = async (job: Job<unknown>): Promise<void> =>
      resolve({ outcomes: await this.run(functions, job), isLeft: (await queue.get(id)) !== null })
    // The job of a failed commit shows in the result, so the worker need not report it.
    const worker = queue.work((job) => handle(job).catch(reject), {
      backoffMs: () => BACKOFF_MS,
      onError: () => {},
    })
    const { outcomes, isLeft } = await promise.finally(() => worker.stop())
    const isRetried = await queue.remove(id)
    return { outcomes, job: isRetried ? 'retried job' : isLeft ? 'job left to its handler' : 'completed job' }
  }

  async rowsOf(table: string): Promise<Row[]> {
    const rows = await this.db.tables.get(table).query({ limit: ROWS_MAX })
    return table === AUTO_TABLE ? (this.#ids.rename(rows, true) as Row[]) : rows
  }

  /** Removes the jobs that the functions have added, and returns them in the order of the queue. */
  async takeJobs(): Promise<Partial<JobInfo>[]> {
    const queue = this.db.queues.get(QUEUES.added)
    const jobs: JobInfo[] = []
    for (const state of JOB_STATES) for await (const job of queue.scan(state)) jobs.push(job)
    // A job that waits for its order key or its batch appears once the jobs before it are gone.
    if (jobs.length === 0) return []
    await Promise.all(jobs.map(({ id }) => queue.remove(id)))
    const comparable = jobs.map(({ data, state, group }) => ({ data, state, ...(group && { group }) }))
    return [...comparable, ...(await this.takeJobs())]
  }

  #handlesOf(scope: Scope): Row {
    return this.#handles.getOrInsertComputed(scope, ({ tables, relations }) => {
      const handles = Object.fromEntries(
        Object.entries(tables).map(([name, options]) => [name, this.db.tables.get(name, options as never)]),
      )
      return relations === undefined ? handles : this.db.tables.relate(handles, relations as never)
    })
  }

  #comparable({ calls }: Drawn, outcome: Outcome): Outcome {
    if (isFailure(outcome)) {
      // If several writes have left a violation, the error may describe any of them.
      const { name, code } = outcome.failure
      const isAmbiguous = isViolation(outcome) && calls.filter(isWrite).length > 1
      return isAmbiguous ? { failure: { name, code } } : outcome
    }
    return calls.map(({ number, table, method }, at) => {
      const result = outcome[at]
      if (table !== AUTO_TABLE || isFailure(result)) return result
      if (method === 'insert') this.#ids.record(number, result)
      return this.#ids.rename(result, /^(update|delete)/.test(method))
    })
  }
}
