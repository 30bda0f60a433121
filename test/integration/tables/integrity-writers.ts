/** Each way in which a client can write rows, for integrity-model.test.ts. A writer sends its calls as one commit. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { MilvusClient } from '@zilliz/milvus2-sdk-node'
import { runProgram } from '../../../src/cli/program.ts'
import type { Collection, Database, Row } from '../../../src/index.ts'
import { ORPHAN_MESSAGE } from '../../support/integrity-workload.ts'
import { migrateAlone } from '../api/migrate-alone.ts'
import type { Outcome } from './integrity-oracle.ts'
import type { Call } from './integrity-statements.ts'

export type Clients = {
  readonly db: Database
  readonly milvus: MilvusClient
  /** For the files to import. */
  readonly directory: string
  readonly isSharded: boolean
  readonly handleOf: (table: string) => Collection
}

export type Writer = {
  readonly callsMax: number
  /** Whether the writer can send this call. By default, it can send every write. */
  readonly accepts?: (call: Call) => boolean
  readonly hasReads?: boolean
  /** Resolves with the results of the calls, or with null if the writer does not report them. */
  readonly send: (calls: readonly Call[], tenant: string) => Promise<Outcome | null>
}
export type WriterName = keyof ReturnType<typeof writersOf>

export function writersOf(clients: Clients) {
  const { db, handleOf, isSharded } = clients
  // A tenant keeps its record of a step's transaction when the journal is dropped, so each step needs a name of its own.
  let steps = 0
  // A sharded table stores its key in a field that Milvus clients and files cannot write.
  const forMilvus = ({ milvus }: Call): boolean => milvus !== undefined && (!isSharded || 'filter' in milvus)
  const inTransaction = (tableOf: (table: string) => Collection | string): Writer => ({
    callsMax: 5,
    hasReads: true,
    send: (calls) => db.transaction((tx) => runAll(calls, (table) => tx.table(tableOf(table) as string))),
  })
  return {
    handle: { callsMax: 1, send: (calls) => runAll(calls, handleOf) },
    name: { callsMax: 1, send: (calls) => runAll(calls, (table) => db.tables.get(table)) },
    transaction: inTransaction(handleOf),
    transactionByName: inTransaction((table) => table),
    commit: { callsMax: 4, send: (calls) => commit(clients, calls) },
    milvus: { callsMax: 1, accepts: forMilvus, send: ([call]) => sendWithSdk(clients, call as Call) },
    rest: { callsMax: 1, accepts: forMilvus, send: ([call]) => sendWithRest(clients, call as Call) },
    import: {
      callsMax: 1,
      accepts: ({ milvus }) => milvus !== undefined && 'rows' in milvus && !milvus.isPartial,
      send: ([call]) => importRows(clients, call as Call),
    },
    migration: {
      callsMax: 3,
      hasReads: true,
      async send(calls, tenant) {
        let results: unknown[] = []
        await migrateAlone(db, `write ${steps++}`, ({ transaction }) =>
          transaction(
            async (tx) => void (results = await runAll(calls, (table) => tx.table(handleOf(table)))),
            isSharded ? { tenant } : {},
          ),
        )
        return results
      },
    },
  } satisfies Record<string, Writer>
}

/** Resolves with the code of the rule that has refused the call, and rethrows any other error. */
export function outcomeOf<Result>(call: Promise<Result>): Promise<Result | Exclude<Outcome, unknown[]>> {
  return call.catch((error: unknown) => {
    const { code } = error as { code?: string }
    if (code === 'uniqueViolation' || code === 'foreignKeyViolation') return code
    throw error
  })
}

type Methods<Name extends string> = Record<Name, (...args: unknown[]) => unknown>

async function runAll(calls: readonly Call[], tableOf: (table: string) => object): Promise<unknown[]> {
  const results: unknown[] = []
  for (const { table, method, args, options, returning, resultOf } of calls) {
    const rows = tableOf(table) as Methods<Call['method']>
    results.push(resultOf(await rows[method](...args, { ...options, ...(returning && { returning }) })))
  }
  return results
}

async function commit({ db, handleOf }: Clients, calls: readonly Call[]): Promise<null> {
  const operation = db.atomic()
  for (const { table, method, args, options } of calls)
    (operation as unknown as Methods<`${Call['method']}Rows`>)[`${method}Rows`](
      handleOf(table),
      ...args,
      options,
    )
  assert((await operation.commit()).ok)
  return null
}

async function sendWithSdk(
  { milvus: client }: Clients,
  { table, milvus = assert.fail() }: Call,
): Promise<Outcome | null> {
  const { status } =
    'filter' in milvus
      ? await client.delete({ collection_name: table, filter: milvus.filter })
      : await client.upsert({
          collection_name: table,
          data: milvus.rows as never,
          partial_update: milvus.isPartial,
        })
  return status.error_code === 'Success' ? null : refusalIn(status.reason)
}

async function sendWithRest(
  { db }: Clients,
  { table, milvus = assert.fail() }: Call,
): Promise<Outcome | null> {
  const [route, body] =
    'filter' in milvus
      ? ['delete', milvus]
      : [
          milvus.isPartial ? 'upsert' : 'insert',
          { data: milvus.rows, ...(milvus.isPartial && { partialUpdate: true }) },
        ]
  const response = await fetch(`http://${addressOf(db, 'milvus')}/v2/vectordb/entities/${route}`, {
    method: 'POST',
    body: JSON.stringify({ collectionName: table, ...body }),
  })
  const { code, message } = (await response.json()) as { code: number; message: string }
  return code === 0 ? null : refusalIn(message)
}

async function importRows({ db, directory }: Clients, { table, args }: Call): Promise<Outcome | null> {
  const file = join(directory, 'rows.jsonl')
  await writeFile(file, (args[0] as Row[]).map((row) => `${JSON.stringify(row)}\n`).join(''))
  let output = ''
  const write = (text: string): void => void (output += text)
  const code = await runProgram(
    ['import', 'files', file, '--table', table, '--replace', '--restart', '--address', addressOf(db, 'http')],
    { environment: {}, processId: process.pid, write, writeError: write, exit: () => assert.fail(output) },
  )
  return code === 0 ? null : refusalIn(output)
}

export function addressOf({ endpoints }: Database, name: 'milvus' | 'http'): string {
  const { host, port } = endpoints[name] ?? assert.fail(`the database has no ${name} port`)
  return `${host}:${port}`
}

function refusalIn(message: string): Outcome {
  if (ORPHAN_MESSAGE.test(message)) return 'foreignKeyViolation'
  assert.match(message, /must be unique/)
  return 'uniqueViolation'
}
