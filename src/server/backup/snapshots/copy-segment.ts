/**
 * The task of a restore job: copies one segment into a shard of the hidden target.
 *
 * Failure model: the shard's head is the cursor, so the task resumes wherever an earlier attempt stopped.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { parseHeadReply, ShardStep } from '../../../state/tables/shard/execute-shard.ts'
import { sequenceOfBatch } from '../../../state/tables/shard/shard-records.ts'
import { shiftHead, shiftRecord } from '../../../state/tables/shard/shift-times.ts'
import {
  formatImport,
  type PinnedHead,
  type RecordRange,
} from '../../../state/tables/shard/snapshot-steps.ts'
import type { Task } from './jobs/job-kind.ts'
import type { InputSegment } from './restore-input.ts'
import type { SnapshotContext } from './snapshot-context.ts'

/** The maximum number of concurrent imports. It overlaps reading with replication, and bounds the task's memory. */
const IMPORTS_IN_FLIGHT = 3
/** After a larger import, nothing more is read until the shard has it. */
const PIPELINED_BYTES_MAX = 4 * 1024 * 1024

type Router = SnapshotContext['router']
type Import = { readonly range: RecordRange; readonly cursor: Promise<number> }

/** Adds `shiftSeconds` to every write time. */
export function copySegmentTask(
  router: Router,
  shard: ByteString,
  cut: PinnedHead,
  segment: InputSegment,
  shiftSeconds: number,
): Task {
  const head = shiftHead(cut, shiftSeconds)
  const send = async (range: RecordRange): Promise<number> =>
    cursorOf(await router.ask(shard, formatImport(range, head), true))
  return {
    weight: segment.weight,
    async run(signal, onProgress) {
      const first = await readCursor(router, shard)
      if (first >= segment.to) return
      if (first < segment.from) throw incompleteTarget()
      const inFlight: Import[] = []
      const settle = async ({ range, cursor }: Import): Promise<void> => {
        // The shard ignores out-of-order ranges, so resend an ignored range now that the previous one is applied.
        if ((await cursor) < range.to && (await send(range)) < range.to) throw incompleteTarget()
        await onProgress((range.to - segment.from) / (segment.to - segment.from))
      }
      for await (const range of rangesOf(segment, first, shiftSeconds)) {
        signal.throwIfAborted()
        const cursor = send(range)
        // `settle` reports the failure, unless an earlier one has already ended the task.
        cursor.catch(() => undefined)
        inFlight.push({ range, cursor })
        const bytes = range.records.reduce((sum, { record }) => sum + record.length, 0)
        while (inFlight.length >= (bytes > PIPELINED_BYTES_MAX ? 1 : IMPORTS_IN_FLIGHT))
          await settle(inFlight.shift() as Import)
      }
      for (const pending of inFlight) await settle(pending)
    },
  }
}

/** Rejects unless the shard has imported everything up to `cut`. */
export async function verifyShard(router: Router, shard: ByteString, cut: PinnedHead): Promise<void> {
  if ((await readCursor(router, shard)) < cut.next) throw incompleteTarget()
}

async function* rangesOf(
  segment: InputSegment,
  first: number,
  shiftSeconds: number,
): AsyncGenerator<RecordRange> {
  let next = first
  for await (const batch of segment.read(first)) {
    const from = next
    const records = batch.map(({ key, value }) => {
      const sequence = sequenceOfBatch(key)
      assert(
        sequence !== null && value !== null && sequence >= next && sequence < segment.to,
        'a record outside its segment',
      )
      next = sequence + 1
      return { sequence, record: shiftRecord(value, shiftSeconds) }
    })
    if (records.length > 0) yield { from, to: next, records }
  }
  if (next < segment.to) yield { from: next, to: segment.to, records: [] }
}

async function readCursor(router: Router, shard: ByteString): Promise<number> {
  return cursorOf(await router.ask(shard, [ShardStep.head], false))
}

function cursorOf(reply: ByteString): number {
  const head = parseHeadReply(reply)
  if (head === null) throw storageError('cancelled', { message: 'the target of the restore was removed' })
  return head.next
}

function incompleteTarget(): Error {
  return storageError('restoreFailed', {
    message: 'the target lacks records that were already copied',
    hint: 'This happens when a cluster is rebuilt from a backup or after quorum loss during a restore. Start the restore again.',
  })
}
