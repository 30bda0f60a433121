/**
 * Joins the small writes to a shard in one event loop iteration, because each would otherwise be a record that every replica
 * stores, applies, compares with concurrent writes and compacts. Writes are proposed in the order of their calls.
 *
 * Failure model: the shard applies all writes of a batch with their receipts, or none. If it refuses, each is proposed on its own.
 */

import { type ByteString, bytesToBuffer } from '../../base/bytes.ts'
import type { Rows } from '../../collections/column.ts'
import type { ShardOutput } from '../../collections/executor/program.ts'
import { joinRows } from '../../collections/join-rows.ts'
import { decodeRecordBatch, type EncodedBatch, type RecordBatch } from '../../collections/record-batch.ts'
import { rowsBytes } from '../../collections/rows-codec.ts'
import { coverRanges } from '../../collections/shard/given-keys.ts'
import type { GuardedOutcome, WriteGuards } from '../../collections/shard/guarded-write.ts'
import { hashesOf, matchesAny, type Watch } from '../../collections/shard/watches.ts'
import type { Clock } from '../../env/clock.ts'

export type ShardWrite = {
  readonly shard: ByteString
  readonly batches: ShardOutput['batches']
  readonly guards: WriteGuards
  /** The writes to the shards of parents and children. They are applied in the same log entry, or nothing is. */
  readonly linked?: readonly ShardWrite[] | undefined
}

type Member = {
  readonly write: ShardWrite
  readonly resolve: (outcome: GuardedOutcome | Promise<GuardedOutcome>) => void
}
type Batch = {
  readonly shape: string
  readonly partition: number
  readonly members: Member[]
  readonly rows: Rows[]
}

/** Larger rows are not copied to join them with others. */
const JOINED_BYTES_MAX: number = 8 * 1024
/** Keeps a joined record within `BATCH_BYTES`. */
const MEMBERS_MAX = 32
const JOINABLE_GUARDS: ReadonlySet<string> = new Set<keyof WriteGuards>([
  'keyField',
  'unchangedSince',
  'watches',
  'constraintRevision',
  'enforcesRevision',
  'givenKeys',
  'generatedKeys',
  'request',
  'note',
])

export class WriteBatcher {
  readonly #clock: Pick<Clock, 'endOfTurn'>
  readonly #send: (write: ShardWrite) => Promise<GuardedOutcome>
  readonly #open = new Map<ByteString, Batch>()

  /** `send` must not throw. */
  constructor(clock: Pick<Clock, 'endOfTurn'>, send: (write: ShardWrite) => Promise<GuardedOutcome>) {
    this.#clock = clock
    this.#send = send
  }

  propose(write: ShardWrite): Promise<GuardedOutcome> {
    const { shard, batches, guards, linked = [] } = write
    const only = batches.length === 1 ? joinable(batches[0]) : undefined
    const names = Object.keys(guards)
    if (
      only?.kind !== 'rows' ||
      rowsBytes(only.rows) > JOINED_BYTES_MAX ||
      guards.watches === 'all' ||
      !names.every((name) => JOINABLE_GUARDS.has(name)) ||
      !linked.every(onlyChecksParents)
    ) {
      this.flush(shard)
      return this.#send(write)
    }
    const { partition, rows } = only
    // Equal names also keep a generated key apart from a chosen one, which the shard compares only with earlier writes.
    const shape = [
      partition,
      guards.unchangedSince,
      guards.constraintRevision,
      ...names,
      ...rows.columns.keys(),
      ...linked.flatMap((one) => [one.shard, one.guards.unchangedSince, one.guards.constraintRevision]),
    ].join()
    let batch = this.#open.get(shard)
    if (batch?.shape !== shape || !canAdd(batch, guards, rows)) {
      this.flush(shard)
      batch = { shape, partition, members: [], rows: [] }
      this.#open.set(shard, batch)
      this.#clock.endOfTurn(() => this.flush(shard))
    }
    batch.rows.push(rows)
    const { members } = batch
    return new Promise((resolve) => members.push({ write, resolve }))
  }

  flush(shard: ByteString): void {
    const batch = this.#open.get(shard)
    if (batch === undefined) return
    this.#open.delete(shard)
    const { members, partition, rows } = batch
    const joined =
      members.length === 1
        ? null
        : this.#send({
            shard,
            batches: [{ kind: 'rows', partition, rows: joinRows(rows) }],
            guards: joinGuards(members.map(({ write }) => write.guards)),
            linked: members[0]?.write.linked?.map((first, at) => ({
              ...first,
              guards: joinGuards(members.flatMap(({ write }) => write.linked?.[at]?.guards ?? [])),
            })),
          })
    for (const { write, resolve } of members)
      resolve(joined?.then((outcome) => this.#outcomeOf(write, outcome)) ?? this.#send(write))
  }

  #outcomeOf(write: ShardWrite, joined: GuardedOutcome): GuardedOutcome | Promise<GuardedOutcome> {
    if (joined.kind !== 'applied') return this.#send(write)
    const { request, note = '' } = write.guards
    return { kind: 'applied', time: joined.time, result: request?.result ?? 0, note }
  }
}

/** Such a linked write changes nothing, so the members cannot affect each other through it. */
function onlyChecksParents({ batches, guards }: ShardWrite): boolean {
  return batches.length === 0 && Array.isArray(guards.watches) && guards.narrowed === undefined
}

/** The shard does not compare the members with each other, so this makes the checks that it would make between separate writes. */
function canAdd({ members, rows: earlier }: Batch, guards: WriteGuards, rows: Rows): boolean {
  const { request, unchangedSince, keyField } = guards
  if (members.length === MEMBERS_MAX) return false
  if (request !== undefined && members.some(({ write }) => write.guards.request?.id === request.id))
    return false
  if (unchangedSince === undefined) return true
  return !matchesAny(
    [{ fields: [keyField], hashes: hashesOf(rows, [keyField]) }, ...watchesOf(guards)],
    earlier,
  )
}

function joinGuards(all: readonly WriteGuards[]): WriteGuards {
  const { request, note: _note, watches, givenKeys, generatedKeys, ...common } = all[0] as WriteGuards
  return {
    ...common,
    ...(watches && { watches: joinWatches(all.flatMap(watchesOf)) }),
    ...(givenKeys && { givenKeys: coverRanges(all.flatMap((one) => one.givenKeys ?? [])) }),
    ...(generatedKeys && { generatedKeys: all.flatMap((one) => one.generatedKeys ?? []) }),
    ...(request && {
      requests: all.flatMap((one) => (one.request ? { note: one.note ?? '', ...one.request } : [])),
    }),
  }
}

function joinWatches(watches: readonly Watch[]): Watch[] {
  return [...Map.groupBy(watches, ({ fields, isDeletion }) => `${fields.join()} ${isDeletion}`).values()].map(
    (same) => ({
      ...(same[0] as Watch),
      hashes: same.flatMap(({ hashes }) => hashes),
    }),
  )
}

function watchesOf({ watches = [] }: WriteGuards): readonly Watch[] {
  return watches as readonly Watch[]
}

function joinable(batch: RecordBatch | EncodedBatch | undefined): RecordBatch | undefined {
  if (batch?.kind !== 'encoded') return batch
  return batch.bytes.length > JOINED_BYTES_MAX ? undefined : decodeRecordBatch(bytesToBuffer(batch.bytes))
}
