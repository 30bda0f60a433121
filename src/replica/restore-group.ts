/**
 * Creates a group from a backed-up state: fills its engine and returns the first records of its log. The local replica
 * is the only voter, and its log continues after the state's applied index.
 */
import type { ByteString } from '../base/bytes.ts'
import type { GroupId } from '../base/ids.ts'
import type { KeyValue } from '../base/machine.ts'
import type { Engine } from '../env/engine.ts'
import type { Membership } from '../raft/membership.ts'
import { encodeMembership } from '../raft/membership-codec.ts'
import type { LogRecord } from '../storage/log/shared-log.ts'
import {
  APPLIED_KEY,
  type AppliedRecord,
  EVERYTHING,
  encodeApplied,
  makeEngineKeys,
} from './state/engine-records.ts'
import { StoredHash } from './state/stored-hash.ts'

const EPOCHS = { data: 1, meta: 1 }

export type RestoredState = {
  readonly group: GroupId
  /** The applied record at the time of the backup. */
  readonly applied: AppliedRecord
  readonly members: Membership
  readonly partitionOf: (key: ByteString) => number
  /** State machine records, with no duplicate keys. */
  readonly batches: AsyncIterable<readonly KeyValue[]>
}

export type RestoredGroup = {
  readonly digest: string
  readonly records: number
  /** To be appended before the group is opened. */
  readonly logRecords: readonly LogRecord[]
}

/** Durable on return. The engine must not be in use: its contents are deleted. */
export async function restoreGroup(engine: Engine, restored: RestoredState): Promise<RestoredGroup> {
  const { group, applied, members, partitionOf, batches } = restored
  const keys = makeEngineKeys(EPOCHS)
  const hash = new StoredHash()
  let records = 0
  await engine.write([{ kind: 'deleteRange', ...EVERYTHING }])
  for await (const batch of batches) {
    for (const { key, value } of batch) hash.add(partitionOf(key), key, value)
    await engine.write(batch.map(({ key, value }) => ({ kind: 'put', key: keys.of(key), value })))
    records += batch.length
  }
  const membership = encodeMembership(members)
  const value = encodeApplied({ ...applied, commandsAhead: 0, epochs: EPOCHS, membership })
  await engine.write([...hash.takeAll(), { kind: 'put', key: APPLIED_KEY, value }])
  await engine.persist()
  const { position } = applied
  const hardState = { term: position.term, vote: null, commit: position.index }
  const logRecords: readonly LogRecord[] = [
    { kind: 'base', group, position, membership, discardsTail: true },
    { kind: 'hardState', group, hardState },
  ]
  return { digest: hash.digest(), records, logRecords }
}
