/** The atomic commits of the document workload (checkers/document-oracle.ts). */

import { decodeRows, type WriteRequest } from '../../src/milvus/rows-decoder.ts'
import { internalCommand } from '../../src/redis/data-request.ts'
import type { RowRequest } from '../../src/server/tables/commits/resolve-statements.ts'
import { planDelete } from '../../src/server/tables/statements/delete-rows.ts'
import { planUpsert } from '../../src/server/tables/statements/write-rows.ts'
import type { Reply } from '../../src/state/keys/reply.ts'
import {
  DOCUMENTS,
  IDS_PER_DOCUMENT,
  type Job,
  type KeyState,
  NO_VERSION,
  rowsOfVersion,
} from '../checkers/document-oracle.ts'
import type { AtomicCommit } from '../cluster/milvus-client.ts'
import { type CollectionShape, createRequest, writeRequest } from './rows/row-messages.ts'
import type { Row } from './rows/row-model.ts'

export const DOCUMENT_TAG = 'documents'
export const JOBS_KEY = `{${DOCUMENT_TAG}}jobs`

export function documentKey(document: number): string {
  return `{${DOCUMENT_TAG}}${document}`
}

const DOCUMENT_KEYS = Array.from({ length: DOCUMENTS }, (_, document) => documentKey(document))
export const WORKLOAD_KEYS: readonly string[] = [...DOCUMENT_KEYS, JOBS_KEY]

export function createTaggedRequest(
  name: string,
  shape: CollectionShape,
  tag: string = DOCUMENT_TAG,
): object {
  return { ...createRequest(name, shape), properties: [{ key: 'hash_tag', value: tag }] }
}

export function commandsOnly(...commands: readonly (readonly string[])[]): AtomicCommit {
  return {
    kind: 'commit',
    checks: [],
    rows: [],
    commands: commands.map((args) => internalCommand(args)),
    tag: null,
  }
}

export function deleteChange(name: string, expression: string): RowRequest {
  return {
    method: 'Delete',
    database: '',
    name,
    planner: (_, table) => planDelete(table, { expression, values: new Map() }),
  }
}

export function upsertChange(name: string, rows: readonly Row[]): RowRequest {
  const message = writeRequest(name, '', rows) as WriteRequest
  return {
    method: 'Upsert',
    database: '',
    name,
    planner:
      rows.length === 0
        ? undefined
        : (_, table) => planUpsert(table, (schema, rules) => decodeRows(schema, message, rules)),
  }
}

export function replaceRequest(name: string, job: Job, revision: number): AtomicCommit {
  const { document, serial, previous } = job
  const filter = `id >= ${document * IDS_PER_DOCUMENT} and id < ${(document + 1) * IDS_PER_DOCUMENT}`
  return {
    ...commandsOnly(
      ['set', documentKey(document), String(serial)],
      ['rpush', JOBS_KEY, [document, serial, previous].join()],
    ),
    checks: [{ key: documentKey(document), revision }],
    rows: [deleteChange(name, filter), upsertChange(name, rowsOfVersion(document, serial))],
  }
}

export const READ_KEYS: AtomicCommit = commandsOnly(
  ['mget', ...DOCUMENT_KEYS],
  ['lrange', JOBS_KEY, '0', '-1'],
)

export function keyStateOf([values, jobs]: readonly Reply[]): KeyState {
  return {
    serials: (values as (string | null)[]).map((value) => Number(value ?? NO_VERSION)),
    jobs: (jobs as string[]).map((text) => {
      const [document, serial, previous] = text.split(',').map(Number) as [number, number, number]
      return { document, serial, previous }
    }),
  }
}
