/**
 * Every error that Holdfast can report: its meaning, its type, whether it heals by itself, what to do, and
 * how each protocol represents it.
 *
 * Codes are for operators and for `holdfast explain CODE`. They are stable once released and never reused.
 * They are internal numbers: protocols have their own (1001 means something else to a Milvus client), so each
 * protocol translates them. 1001–7003 keep the numbers and meanings of Milvus' StorageV2 page; a row that
 * differs has a comment that says why.
 */
import assert from 'node:assert/strict'
import { type ErrorRow, type ErrorType, TYPE_ADVICE } from './error-row.ts'
import { AUTH_ERRORS } from './error-rows-auth.ts'
import { BACKUP_ERRORS } from './error-rows-backup.ts'
import { CLUSTER_ERRORS } from './error-rows-cluster.ts'
import { NETWORK_ERRORS } from './error-rows-network.ts'
import { NODE_ERRORS } from './error-rows-node.ts'
import { OBJECT_STORE_ERRORS } from './error-rows-object-store.ts'
import { REQUEST_ERRORS } from './error-rows-requests.ts'
import { STORAGE_ERRORS } from './error-rows-storage.ts'

export const ERROR_CATALOGUE = {
  ...STORAGE_ERRORS,
  ...NETWORK_ERRORS,
  ...AUTH_ERRORS,
  ...OBJECT_STORE_ERRORS,
  ...REQUEST_ERRORS,
  ...BACKUP_ERRORS,
  ...CLUSTER_ERRORS,
  ...NODE_ERRORS,
} as const satisfies Record<string, ErrorRow>

export type ErrorName = keyof typeof ERROR_CATALOGUE

const NAME_OF_CODE: ReadonlyMap<number, ErrorName> = indexCodes()

export function errorRow(name: ErrorName): ErrorRow {
  return ERROR_CATALOGUE[name]
}

/** All names, by ascending code. */
export function errorNames(): readonly ErrorName[] {
  return [...NAME_OF_CODE.values()]
}

export function isErrorName(value: unknown): value is ErrorName {
  return typeof value === 'string' && Object.hasOwn(ERROR_CATALOGUE, value)
}

export function isErrorType(value: unknown): value is ErrorType {
  return typeof value === 'string' && Object.hasOwn(TYPE_ADVICE, value)
}

export function errorNameOfCode(code: number): ErrorName | null {
  return NAME_OF_CODE.get(code) ?? null
}

export type Explanation = ErrorRow & {
  readonly name: ErrorName
  readonly retryable: boolean
  /** Short generic advice for the error type; `hint` is the specific advice. */
  readonly advice: string
}

/** The data that `holdfast explain CODE` prints; null for an unassigned code. */
export function explainCode(code: number): Explanation | null {
  const name = errorNameOfCode(code)
  if (name === null) return null
  const row = errorRow(name)
  return { ...row, name, ...TYPE_ADVICE[row.type] }
}

function indexCodes(): ReadonlyMap<number, ErrorName> {
  const names = Object.keys(ERROR_CATALOGUE).filter(isErrorName)
  names.sort((left, right) => ERROR_CATALOGUE[left].code - ERROR_CATALOGUE[right].code)
  const index = new Map<number, ErrorName>()
  for (const name of names) {
    const { code } = ERROR_CATALOGUE[name]
    assert(!index.has(code), `error code ${code} is assigned twice: ${index.get(code)} and ${name}`)
    index.set(code, name)
  }
  assert.equal(
    index.size,
    [
      STORAGE_ERRORS,
      NETWORK_ERRORS,
      AUTH_ERRORS,
      OBJECT_STORE_ERRORS,
      REQUEST_ERRORS,
      BACKUP_ERRORS,
      CLUSTER_ERRORS,
      NODE_ERRORS,
    ].reduce((sum, rows) => sum + Object.keys(rows).length, 0),
    'an error name is defined twice',
  )
  return index
}
