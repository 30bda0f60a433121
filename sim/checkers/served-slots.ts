/**
 * Checks that, once the cluster has converged, exactly one group serves each slot, and no other group keeps records of that
 * slot. It uses the slot ranges that each group stores itself (its scope), not the catalog.
 */

import { isBucketSlot } from '../../src/base/buckets.ts'
import { CONTROL_GROUP, type GroupId, makeGroupId, SLOT_COUNT } from '../../src/base/ids.ts'
import { shareSlots } from '../../src/state/cluster/catalog.ts'
import { slotOfMovingRecord } from '../../src/state/keys/record-keys.ts'
import { bootstrapScope, scopeOf } from '../../src/state/keys/slots/scope.ts'
import type { Held } from './engine-records.ts'
import { checkOutboxRecords } from './outbox-records.ts'
import { checkNoStrayRecords } from './stray-records.ts'

/**
 * `newest` holds each group's newest replica, by engine name. `initial` is the number of data groups among which the slots
 * were divided at bootstrap.
 */
export function checkServedSlots(
  newest: ReadonlyMap<string, Held>,
  groups: ReadonlySet<GroupId>,
  initial: number,
): void {
  checkOutboxRecords(newest)
  const shares = shareSlots(
    Array.from({ length: initial }, (_, at) => makeGroupId(at + 1)),
    [],
  )
  const owners = new Map<number, number>()
  const bucketOwners = new Map<number, number>()
  for (const group of groups) {
    if (group === CONTROL_GROUP) continue
    const slots = shares.find((share) => share.group === group)?.slots ?? []
    const held = newest.get(`group-${group}`)
    // The group was removed while the nodes stopped. Any slots that it had count as unserved.
    if (held === undefined) continue
    const scope = scopeOf(held.applied.scope) ?? bootstrapScope(slots)
    checkNoStrayRecords(group, scope, held.records)
    const { serves, ranges } = scope
    for (const range of ranges) {
      if (range.state !== 'serving' && range.state !== 'leaving')
        throw new Error(`group ${group} still has slots ${range.first}-${range.last} ${range.state}`)
    }
    // A scope need not list its buckets, so their records show the owner.
    for (const key of held.records.keys()) {
      const slot = slotOfMovingRecord(key)
      if (slot === null || !isBucketSlot(slot) || serves[slot] !== 1) continue
      const other = bucketOwners.get(slot) ?? group
      if (other !== group) throw new Error(`groups ${other} and ${group} both serve records of slot ${slot}`)
      bucketOwners.set(slot, group)
    }
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      if (serves[slot] !== 1) continue
      const other = owners.get(slot)
      if (other !== undefined)
        throw new Error(`slot ${slot} is served by group ${other} and by group ${group}`)
      owners.set(slot, group)
    }
  }
  if (owners.size !== SLOT_COUNT)
    throw new Error(`${SLOT_COUNT - owners.size} slots are not served by any group`)
}
