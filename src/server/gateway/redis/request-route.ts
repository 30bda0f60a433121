/**
 * Routes a request in a cluster with several data groups.
 *
 * One group executes a request, so all its keys must belong to that group. Keyspace-wide commands (KEYS,
 * DBSIZE, FLUSHALL) go to every group, and the replies are merged; they are atomic per group, not across
 * groups. SCAN visits the groups in turn, because its cursor is a position in the slot space. A KEYS or SCAN whose
 * pattern fixes the slot goes only to that slot's group.
 */

import { isBucketShard, isBucketSlot, slotOfShard } from '../../../base/buckets.ts'
import type { ByteString } from '../../../base/bytes.ts'
import type { GroupId } from '../../../base/ids.ts'
import type { DataRequest, ParsedCommand } from '../../../redis/data-request.ts'
import { type Catalog, groupOfSlot } from '../../../state/cluster/catalog.ts'
import { slotOfPattern } from '../../../state/keys/keyspace/glob.ts'
import { parseCursor, parseScanOptions } from '../../../state/keys/keyspace/scan.ts'
import { scanPositionOfSlot } from '../../../state/keys/record-keys.ts'
import { type ErrorReply, error, isError, OK, type Reply } from '../../../state/keys/reply.ts'
import { slotOf } from '../../../state/keys/slot.ts'
import {
  CROSS_SLOT,
  isAboutAllKeys,
  isScan,
  slotOfCursor,
  slotsOfCommand,
} from '../../../state/keys/slots/command-slots.ts'
import { OF_SLOTS, SLOTS_ARE_ELSEWHERE } from '../../../state/keys/slots/out-of-scope.ts'
import { formatSlots } from '../../../state/keys/slots/scope.ts'

export type RequestRoute =
  | { readonly kind: 'group'; readonly group: GroupId; readonly request: DataRequest }
  | { readonly kind: 'groups'; readonly requests: readonly GroupRequest[]; readonly merge: Merge }
  | { readonly kind: 'refused'; readonly reply: ErrorReply }

/** `part` identifies the group and the slots that the request covers. */
export type GroupRequest = { readonly group: GroupId; readonly part: string; readonly request: DataRequest }

/** `random` is in [0, 1). Never called with an error among the replies: the first error is the reply instead. */
type Merge = (replies: readonly Reply[], random: number) => Reply

const MERGES: ReadonlyMap<string, Merge> = new Map<string, Merge>([
  ['dbsize', (replies) => replies.reduce<number>((sum, count) => sum + (count as number), 0)],
  ['flushall', () => OK],
  ['flushdb', () => OK],
  ['keys', (replies) => replies.flat() as readonly Reply[]],
  ['randomkey', pickOne],
])

/** Null: no group serves a slot of the request. */
export function routeOf(catalog: Catalog, request: DataRequest): RequestRoute | null {
  if (request.kind === 'command') {
    if (isAboutAllKeys(request.info)) return toAll(catalog, request)
    if (isScan(request.info)) return routeOfScan(catalog, request)
  }
  let owner: GroupId | null = null
  for (const slot of slotsOf(request)) {
    if (slot === 'all') return { kind: 'refused', reply: ALL_IN_TRANSACTION }
    const group = groupOfSlot(catalog, slot)
    // A bucket lacks an owner only in a stale catalog. This reply makes the gateway retry.
    if (group === null) return isBucketSlot(slot) ? { kind: 'refused', reply: SLOTS_ARE_ELSEWHERE } : null
    if (owner !== null && owner !== group) return { kind: 'refused', reply: CROSS_SLOT }
    owner = group
  }
  // A request without a valid slot goes to the owner of slot 0, which produces the error for an invalid slot number.
  return owner === null ? toSlot(catalog, 0, request) : { kind: 'group', group: owner, request }
}

/** Each request names the slots that its group is expected to own. If a slot has moved, the command is routed again. */
function toAll(catalog: Catalog, request: ParsedCommand): RequestRoute {
  const slot = request.info.name === 'keys' ? slotOfPattern(request.args[1] as ByteString) : null
  const only = slot === null ? null : groupOfSlot(catalog, slot)
  const owners = catalog.groups.filter(({ group, slots }) =>
    only === null ? slots.length > 0 : group === only,
  )
  const requests = owners.map(({ group, slots }) => {
    const text = formatSlots(slots)
    return {
      group,
      part: `${group}:${text}`,
      request: { ...request, args: [OF_SLOTS, text, ...request.args] },
    }
  })
  return { kind: 'groups', requests, merge: MERGES.get(request.info.name) as Merge }
}

export function mergeReplies(merge: Merge, replies: readonly Reply[], random: number): Reply {
  return replies.find(isError) ?? merge(replies, random)
}

function pickOne(replies: readonly Reply[], random: number): Reply {
  const found = replies.filter((key) => key !== null)
  return found[Math.floor(random * found.length)] ?? null
}

const ALL_IN_TRANSACTION = error(
  'CROSSSLOT a transaction runs in one group, but one of its commands spans all groups: ' +
    'send it outside of MULTI',
)

function toSlot(catalog: Catalog, slot: number, request: DataRequest): RequestRoute | null {
  const group = groupOfSlot(catalog, slot)
  return group === null ? null : { kind: 'group', group, request }
}

/** Routes to the group that owns the cursor's slot. The scan stops at the end of that slot range. */
function routeOfScan(catalog: Catalog, request: ParsedCommand): RequestRoute | null {
  const optionsAt = request.info.name === 'scan' ? 2 : 3
  const args = skipToPatternSlot(request.args, optionsAt)
  const slot = slotOfCursor(args)
  const group = groupOfSlot(catalog, slot)
  if (group === null) return null
  const slots = catalog.groups.find((one) => one.group === group)?.slots ?? []
  const end = (slots.find(([, last]) => last >= slot)?.[1] ?? slot) + 1
  const bounded = ['holdfast.scan', args[1] as ByteString, String(end), ...args.slice(optionsAt)]
  return { kind: 'group', group, request: { ...request, args: bounded } }
}

/** Advances the cursor to the slot that the pattern fixes. The state machine reports invalid arguments. */
function skipToPatternSlot(args: readonly ByteString[], optionsAt: number): readonly ByteString[] {
  const cursor = parseCursor(args[1] as ByteString)
  const options = parseScanOptions(args, optionsAt, 'keys')
  const slot = 'kind' in options || options.pattern === null ? null : slotOfPattern(options.pattern)
  if (cursor === null || slot === null) return args
  return args.with(1, String(Math.max(cursor, scanPositionOfSlot(slot))))
}

/** The slots that a request touches. */
export function* slotsOf(request: DataRequest): Iterable<number | 'all'> {
  if (request.kind === 'transaction') {
    for (const { key } of request.watches) yield slotOf(key)
    if (request.atomic !== undefined) yield request.atomic.slot
    for (const { shard } of request.atomic?.shards ?? []) yield slotOfShard(shard)
    for (const command of request.commands) yield* slotsOf(command)
  } else if (isAboutAllKeys(request.info) || isScan(request.info)) yield 'all'
  else yield* slotsOfCommand(request.info, request.args)
}

/** Whether the request writes to a bucket, which the owner of all key slots may not have. */
export function touchesBucket(request: DataRequest): boolean {
  return (
    request.kind === 'transaction' &&
    request.atomic?.shards.some(({ shard }) => isBucketShard(shard)) === true
  )
}
