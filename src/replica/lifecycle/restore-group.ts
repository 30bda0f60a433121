/**
 * Creates a group from a backed-up state, in two steps: `loadGroup` fills its engine, and `adoptGroup` makes the local
 * replica its only voter. Archived entries can be replayed in between (log-replay.ts).
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import type { GroupId } from '../../base/ids.ts'
import type { KeyValue } from '../../base/machine.ts'
import type { Engine, EngineOperation, EngineStore } from '../../env/engine.ts'
import type { Membership } from '../../raft/membership.ts'
import { encodeMembership } from '../../raft/membership-codec.ts'
import type { LogRecord, RecoveredGroup, SharedLog } from '../../storage/log/shared-log.ts'
import {
  APPLIED_KEY,
  type AppliedRecord,
  EVERYTHING,
  encodeApplied,
  makeEngineKeys,
} from '../state/engine-records.ts'
import { StoredHash } from '../state/stored-hash.ts'
import { groupEngineName, readApplied, successorEngineName } from './open-group.ts'

const EPOCHS = { data: 1, meta: 1 }

export type SavedState = {
  /** The applied record at the time of the backup. */
  readonly applied: AppliedRecord
  readonly partitionOf: (key: ByteString) => number
  /** State machine records, with no duplicate keys. */
  readonly batches: AsyncIterable<readonly KeyValue[]>
}

/** Replaces the engine's contents. Keeps `commandsAhead`, so that a replay does not repeat a part of the next entry. */
export async function loadGroup(
  engine: Engine,
  { applied, partitionOf, batches }: SavedState,
): Promise<{ readonly digest: string; readonly records: number }> {
  const keys = makeEngineKeys(EPOCHS)
  const hash = new StoredHash()
  let records = 0
  await engine.write([{ kind: 'deleteRange', ...EVERYTHING }])
  for await (const batch of batches) {
    for (const { key, value } of batch) hash.add(partitionOf(key), key, value)
    await engine.write(batch.map(({ key, value }) => ({ kind: 'put', key: keys.of(key), value })))
    records += batch.length
  }
  const value = encodeApplied({ ...applied, epochs: EPOCHS })
  await engine.write([...hash.takeAll(), { kind: 'put', key: APPLIED_KEY, value }])
  return { digest: hash.digest(), records }
}

export type RecordChange = {
  readonly key: ByteString
  readonly partition: number
  /** `value` is null if the record does not exist. */
  readonly change: (value: ByteString | null) => ByteString
}

/** Durable on return. Returns the first records of the group's log, which continues after the applied index. */
export async function adoptGroup(
  engine: Engine,
  group: GroupId,
  members: Membership,
  ...records: readonly RecordChange[]
): Promise<readonly LogRecord[]> {
  const applied = await readApplied(engine)
  assert(applied !== null, 'the restored engine has no applied record')
  const membership = encodeMembership(members)
  // The new log has a different entry after the applied index.
  const value = encodeApplied({ ...applied, commandsAhead: 0, membership })
  for (const record of records) await engine.write(await changeRecord(engine, applied, record))
  await engine.write([{ kind: 'put', key: APPLIED_KEY, value }])
  await engine.persist()
  const { position } = applied
  const hardState = { term: position.term, vote: null, commit: position.index }
  return [
    { kind: 'base', group, position, membership, discardsTail: true },
    { kind: 'hardState', group, hardState },
  ]
}

/**
 * Makes a restored engine the engine of its group on a running node. The WAL append is the commit point: the next start deletes
 * a successor engine that the WAL does not know, and otherwise renames it.
 */
export async function installGroup(
  { engines, log }: { readonly engines: EngineStore; readonly log: SharedLog },
  engineName: string,
  { group, base, membership, hardState }: RecoveredGroup,
): Promise<void> {
  const successor = successorEngineName(group)
  await engines.destroy(successor)
  await engines.rename(engineName, successor)
  const records: readonly LogRecord[] = [
    { kind: 'base', group, position: base, membership, discardsTail: true },
    { kind: 'hardState', group, hardState },
  ]
  await new Promise<void>((resolve, reject) =>
    log.append(records, (error) => (error === undefined ? resolve() : reject(error))),
  )
  await engines.rename(successor, groupEngineName(group))
}

/** Reads a state machine record from an engine that no replica has opened. */
export async function readRestoredRecord(engine: Engine, key: ByteString): Promise<ByteString | null> {
  const { epochs } = (await readApplied(engine)) ?? assert.fail('the restored engine has no applied record')
  const [value = null] = await engine.getMany([makeEngineKeys(epochs).of(key)])
  return value
}

async function changeRecord(
  engine: Engine,
  { epochs }: AppliedRecord,
  { key, partition, change }: RecordChange,
): Promise<readonly EngineOperation[]> {
  const engineKey = makeEngineKeys(epochs).of(key)
  const [before = null] = await engine.getMany([engineKey])
  const value = change(before)
  const hash = await StoredHash.read(engine)
  if (before !== null) hash.subtract(partition, key, before)
  hash.add(partition, key, value)
  return [...hash.takeChanges(), { kind: 'put', key: engineKey, value }]
}
