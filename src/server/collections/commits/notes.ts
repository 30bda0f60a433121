/** The notes in which a shard keeps the outcome of a request for its retries. */

import { Buffer } from 'node:buffer'
import { type ByteString, bytesToUtf8, utf8ToBytes } from '../../../base/bytes.ts'
import { fromWideJson, toWideJson } from '../../../base/json/wide-json.ts'
import type { Effect } from '../../../collections/executor/program.ts'
import { Rejection } from '../../../collections/executor/rejection.ts'
import { encodeRows } from '../../../collections/rows-codec.ts'
import type { Schema } from '../../../collections/schema.ts'
import { blockBytes, toRows } from '../../../collections/values/row-block.ts'

/** A receipt keeps returned rows up to this size. */
const RECEIPT_ROWS_BYTES_MAX = 1024 * 1024

export function noteOf(schema: Schema, { skipped, rows }: Effect): object | null {
  if (skipped !== undefined) return { skipped }
  if (rows === undefined || blockBytes(rows) > RECEIPT_ROWS_BYTES_MAX) return null
  return { rows: Buffer.from(encodeRows(toRows(schema, rows))).toString('base64') }
}

export function formatNote(note: object): ByteString {
  return utf8ToBytes(toWideJson(note))
}

/** Throws the `rejection` of the note, if it has one. */
export function parseNote<Note>(text: ByteString = ''): Partial<Note> {
  if (text === '') return {}
  const note = fromWideJson(bytesToUtf8(text)) as Partial<Note> & { readonly rejection?: Rejection }
  if (note.rejection !== undefined) throw Rejection.from(note.rejection)
  return note
}
