/** Shows or changes the placement of groups and slots, and prints the result. */

import { setTimeout } from 'node:timers/promises'
import { CONTROL_GROUP } from '../../base/ids.ts'
import { askNode, type NodeTarget } from '../../cli-support/ask-node.ts'
import { renderColumns } from '../../cli-support/columns.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import { findNode } from '../../cli-support/find-node.ts'
import type { NodeFlags } from '../../cli-support/node-flags.ts'
import { reportError } from '../../cli-support/report-error.ts'
import { counted, showBytes } from '../../cli-support/show-values.ts'
import { showAddress } from '../../runtime/options/value-kinds.ts'
import { describeWarmth, type Warmth } from '../../server/common/warmth.ts'
import {
  type CopyRate,
  type GroupRecord,
  hasBuckets,
  type NodeRecord,
  type ReportedMove,
} from '../../state/cluster/catalog.ts'
import { joinRanges } from '../../state/cluster/placement.ts'
import { showSlots } from '../status/render-status.ts'

export type PlacementFlags = NodeFlags & {
  readonly json?: true
  readonly wait?: true
  readonly force?: true
  readonly buckets?: true
}

/** The reply of HOLDFAST.PLACEMENT. A past configuration has only groups and their slots. */
type Placement = {
  readonly configuration: number
  readonly nodes?: readonly Pick<NodeRecord, 'nodeId' | 'replicaId' | 'redis'>[]
  readonly groups: readonly (Pick<GroupRecord, 'group' | 'slots' | 'buckets'> & {
    readonly replicas?: GroupRecord['replicas']
    readonly leader?: string | null
  })[]
  /** The leader of group 0. */
  readonly controlLeader?: string | null
  readonly pinReason?: string | null
  /** Null if each node uses its option. */
  readonly copyRate?: CopyRate | null
  readonly changes?: readonly string[]
  readonly moves?: readonly Move[]
  readonly bucketMoves?: readonly Move[]
}
type Move = ReportedMove & { readonly sentBytes: number | null; readonly views?: Warmth }

const POLL_MS = 200
const LINE_MS = 2_000
const SILENCE_MS_MAX = 30_000
const LEADERS_ASKED_MAX = 4
const REPLICA_TIMEOUT_MS = 2_000
const FORCIBLE: ReadonlySet<string> = new Set(['MOVE', 'REBALANCE', 'REMOVEGROUP', 'REMOVENODE'])
const CROSSSLOT_WARNING =
  'warning: once the new group has slots, multi-key commands and transactions whose keys are in different groups ' +
  'fail with CROSSSLOT. Before you rebalance, give related keys a common hash tag, as in {user1}:name, or use rebalance --buckets.\n'
const SPLIT_WARNING =
  'warning: this moves key slots, which separates keys, queues and tables without shardBy unless they share a hash tag. ' +
  'A transaction that combines them then fails with crossGroup or CROSSSLOT. To reunite them, run holdfast cluster move 0-16383 GROUP; ' +
  'rebalance --buckets moves only sharded tables.\n'

export async function changePlacement(
  words: readonly string[],
  flags: PlacementFlags,
  context: CommandContext,
): Promise<number> {
  try {
    const target = await findNode(flags, context)
    const answer = await askNode(target, ['HOLDFAST.PLACEMENT', ...withForce(words, flags)])
    if (words[0] === 'ADDGROUP' && !(JSON.parse(answer) as Placement).pinReason)
      context.writeError(CROSSSLOT_WARNING)
    if (words.join() === 'REBALANCE' && (JSON.parse(answer) as Placement).moves?.length)
      context.writeError(SPLIT_WARNING)
    const last = flags.wait === true ? await untilSettled(target, answer, pendingOf(words), context) : answer
    const placement = await withProgress(target, last ?? answer)
    context.write(flags.json === true ? `${JSON.stringify(placement)}\n` : render(placement))
    if (last === null) return silence(context)
    const accepted = JSON.parse(answer) as Placement
    if (flags.wait !== true || isChangeApplied(words, accepted, placement)) {
      if (flags.json !== true) context.write(describeOutcome(words, accepted, placement))
      return EXIT_OK
    }
    context.writeError(
      'migration incomplete: a move was cancelled or superseded, or its target is out of memory\n',
    )
    return EXIT_FAILED
  } catch (thrown) {
    reportError(context, 'cluster request failed', thrown)
    return EXIT_FAILED
  }
}

function withForce(words: readonly string[], { force, buckets }: PlacementFlags): readonly string[] {
  return force === true && buckets !== true && FORCIBLE.has(words[0] ?? '') ? [...words, 'FORCE'] : words
}

/** `accepted` is the reply to the request, `latest` the placement after any wait. */
function describeOutcome(words: readonly string[], accepted: Placement, latest: Placement): string {
  const [kind, subject] = words
  if (kind === 'SHOW') return ''
  if (kind === 'BALANCING') return `automatic balancing ${subject === 'PAUSE' ? 'paused' : 'resumed'}\n`
  if (kind === 'COPYRATE') return describeCopyRate(accepted)
  if (kind === 'ACCEPTCLOCK') return "the host's clock is accepted as correct\n"
  if (kind === 'UNPIN') return 'key slots unpinned\n'
  if (kind === 'CANCEL') return `cancellation of move ${subject} requested\n`
  if (pendingOf(words)(latest).length > 0) return 'in progress; follow it with holdfast cluster show\n'
  if (kind === 'REMOVENODE') return `node ${subject} removed\n`
  if (kind === 'REMOVEGROUP') return `group ${subject} removed\n`
  if (kind === 'ADDGROUP') return 'group added; assign slots to it with holdfast cluster rebalance\n'
  if (movesOf(accepted).length > 0) return 'slot migration finished\n'
  if (kind === 'MOVE') return `nothing to move: group ${words.at(-1)} already owns these slots\n`
  if (kind === 'MOVEBUCKETS') return `nothing to move: group ${words.at(-1)} already owns these buckets\n`
  if (kind === 'REBALANCE' && (latest.pinReason || subject === 'BUCKETS') && hasBuckets(latest))
    return 'nothing to move: the buckets are already balanced\n'
  if (subject === 'BUCKETS') return 'nothing to move: no table has shardBy\n'
  if (kind === 'REBALANCE' && latest.pinReason)
    return 'nothing to move: while the key slots are pinned, only tables with shardBy spread over the groups\n'
  return kind === 'REBALANCE' ? 'nothing to move: the slots are already balanced\n' : ''
}

function describeCopyRate({ copyRate = null }: Placement): string {
  if (copyRate === null) return 'each node uses its copy-rate option\n'
  return `copy rate of each node: ${copyRate === 'unlimited' ? copyRate : `${showBytes(copyRate)}/s`}\n`
}

/** A rollback creates a new configuration. Slots and buckets whose former group no longer exists are not moved. */
export async function rollBack(
  configuration: string,
  flags: PlacementFlags,
  context: CommandContext,
): Promise<number> {
  try {
    const target = await findNode(flags, context)
    const ask = async (...words: readonly string[]): Promise<Placement> =>
      JSON.parse(await askNode(target, ['HOLDFAST.PLACEMENT', ...withForce(words, flags)])) as Placement
    const before = await ask('SHOW', configuration)
    // Cancel the running moves first, because a slot that is already moving cannot be moved.
    for (const { number } of allMoves(await ask('SHOW')))
      await ask('CANCEL', String(number)).catch(() => null)
    if ((await untilSettled(target, JSON.stringify(await ask('SHOW')), movesOf, context)) === null)
      return silence(context)
    const { groups } = await ask('SHOW')
    const present = before.groups.filter(({ group }) => groups.some((one) => one.group === group))
    for (const { group, slots } of present)
      for (const [first, last] of slots) await ask('MOVE', String(first), String(last), String(group))
    for (const { group, buckets } of present)
      for (const range of bucketRanges(buckets)) await ask('MOVEBUCKETS', ...range.map(String), String(group))
    const code = await changePlacement(['SHOW'], flags, context)
    const gone = before.groups
      .filter((one) => !present.includes(one))
      .flatMap(({ group, slots, buckets }) =>
        Object.entries({ slots, buckets: bucketRanges(buckets) })
          .filter(([, ranges]) => ranges.length > 0)
          .map(([unit, ranges]) => `group ${group} no longer exists: ${unit} ${showSlots(ranges)}`),
      )
    for (const what of gone) context.writeError(`${what} were not moved back\n`)
    if (gone.length > 0) return EXIT_FAILED
    const after = await ask('SHOW')
    if (code !== EXIT_OK || flags.wait !== true || hasAll(after, present)) return code
    context.writeError('rollback incomplete: a move was cancelled or superseded\n')
    return EXIT_FAILED
  } catch (thrown) {
    reportError(context, 'rollback failed', thrown)
    return EXIT_FAILED
  }
}

function hasAll(present: Placement, wanted: Placement['groups']): boolean {
  return wanted.every(
    ({ group, slots, buckets = [] }) =>
      slots.every(([first, last]) => hasSlots(present, group, first, last)) &&
      buckets.every((bucket) => ownerOfBucket(present, bucket) === group),
  )
}

function ownerOfBucket({ groups }: Placement, bucket: number): number | undefined {
  return groups.find(({ buckets }) => buckets?.includes(bucket))?.group
}

function bucketRanges(buckets: readonly number[] = []): GroupRecord['slots'] {
  return joinRanges(buckets.map((bucket) => [bucket, bucket]))
}

function allMoves({ moves = [], bucketMoves = [] }: Placement): readonly Move[] {
  return [...moves, ...bucketMoves]
}

function silence(context: CommandContext): number {
  context.writeError(
    'stopped waiting because no node responds; the change continues, see holdfast cluster show\n',
  )
  return EXIT_FAILED
}

export async function transferLeader(
  group: string,
  node: string,
  flags: PlacementFlags,
  context: CommandContext,
): Promise<number> {
  try {
    const placement = await askLeader(await findNode(flags, context), group, ['TRANSFERLEADER', group, node])
    context.write(flags.json === true ? `${JSON.stringify(placement)}\n` : render(placement))
    // The table lists only data groups.
    if (flags.json !== true && Number(group) === CONTROL_GROUP) context.write(`${node} leads group 0\n`)
    return EXIT_OK
  } catch (thrown) {
    reportError(context, 'leadership transfer failed', thrown)
    return EXIT_FAILED
  }
}

/** Sends the command to the group's leader, and retries if leadership changes meanwhile. */
async function askLeader(target: NodeTarget, group: string, words: readonly string[]): Promise<Placement> {
  let asked: string | null | undefined
  let refusal: unknown
  for (let attempt = 0; attempt < LEADERS_ASKED_MAX; attempt++) {
    const shown = await askNode(target, ['HOLDFAST.PLACEMENT', 'SHOW'])
    const { nodes = [], groups, controlLeader } = await withLeaders(target, shown)
    const all = [{ group: CONTROL_GROUP, leader: controlLeader }, ...groups]
    const leader = all.find((one) => String(one.group) === group)?.leader ?? null
    if (leader === asked) break
    asked = leader
    const address = nodes.find(({ nodeId }) => nodeId === leader)?.redis ?? target.address
    try {
      const node = { ...target, address }
      return await withLeaders(node, await askNode(node, ['HOLDFAST.PLACEMENT', ...words]))
    } catch (thrown) {
      refusal = thrown
      await setTimeout(POLL_MS)
    }
  }
  throw refusal
}

/**
 * Parses a placement reply from `target` and fills in the group leaders. A node learns the leader of a group that it does
 * not host only by forwarding requests, so the replicas of those groups are asked. If no replica reports a leader, the value
 * from `target` is kept.
 */
async function withLeaders(target: NodeTarget, answer: string): Promise<Placement> {
  const placement = JSON.parse(answer) as Placement
  const { nodes = [], groups } = placement
  const self = nodes.find(({ redis }) => showAddress(redis) === showAddress(target.address))
  const remote = groups.filter(
    ({ replicas = [] }) => self === undefined || !replicas.includes(self.replicaId),
  )
  const leaders = new Map<number, string>()
  await Promise.all(
    nodes.map(async ({ replicaId, redis }) => {
      const hosted = remote.filter(({ replicas = [] }) => replicas.includes(replicaId))
      if (hosted.length === 0) return
      const reply = await askAny([{ ...target, address: redis }], REPLICA_TIMEOUT_MS)
      if (reply === null) return
      for (const { group, leader = null } of (JSON.parse(reply) as Placement).groups)
        if (leader !== null && hosted.some((one) => one.group === group)) leaders.set(group, leader)
    }),
  )
  return {
    ...placement,
    groups: groups.map((one) => {
      const leader = leaders.get(one.group)
      return leader === undefined ? one : { ...one, leader }
    }),
  }
}

/** As `withLeaders`, and fills in the progress of each move, which only the leader of its source group knows. */
async function withProgress(target: NodeTarget, answer: string): Promise<Placement> {
  const placement = await withLeaders(target, answer)
  const { nodes = [], groups, moves, bucketMoves } = placement
  if (moves === undefined) return placement
  const sources = groups.filter(({ group }) => allMoves(placement).some(({ from }) => from === group))
  const drivers = nodes.filter(({ nodeId }) => sources.some(({ leader }) => leader === nodeId))
  const replies = await Promise.all(
    drivers.map(({ redis }) => askAny([{ ...target, address: redis }], REPLICA_TIMEOUT_MS)),
  )
  const running = replies
    .flatMap((reply) => (reply === null ? [] : allMoves(JSON.parse(reply) as Placement)))
    .filter(({ sentBytes }) => sentBytes !== null)
  const update = (move: Move): Move => running.find(({ number }) => number === move.number) ?? move
  return {
    ...placement,
    moves: moves.map(update),
    ...(bucketMoves && { bucketMoves: bucketMoves.map(update) }),
  }
}

function describeMove({
  isCancelled,
  sentBytes,
  views,
}: Pick<Move, 'isCancelled' | 'sentBytes' | 'views'>): string {
  if (isCancelled) return 'cancelled'
  if (sentBytes === null) return 'queued'
  return `${showBytes(sentBytes)} sent${views === undefined ? '' : `, target is ${describeWarmth(views)}`}`
}

/** Describes the work that is still pending. */
type Pending = (placement: Placement) => readonly string[]

const movesOf: Pending = ({ moves = [], bucketMoves = [] }) =>
  Object.entries({ 'slot range': moves, bucket: bucketMoves }).flatMap(([unit, { length }]) =>
    length === 0 ? [] : [`${counted(length, unit)} left to migrate`],
  )

/** Considers only the requested change, because a node that never returns can block other changes indefinitely. */
function pendingOf([kind, name]: readonly string[]): Pending {
  const isOfIt = (change: string): boolean =>
    kind === 'REMOVENODE'
      ? change.startsWith(`node ${name} `)
      : /^(ADD|REMOVE)GROUP$/.test(kind ?? '') && change.startsWith('group ')
  return (placement) => [...(placement.changes ?? []).filter(isOfIt), ...movesOf(placement)]
}

/** Polls until no change is pending, and returns the placement. Returns null if no node has replied for `SILENCE_MS_MAX`. */
async function untilSettled(
  target: NodeTarget,
  first: string,
  pending: Pending,
  context: CommandContext,
): Promise<string | null> {
  let answer = first
  let reportedMs = performance.now()
  let answeredMs = reportedMs
  for (;;) {
    const placement = JSON.parse(answer) as Placement
    const { nodes = [] } = placement
    const left = pending(placement)
    if (left.length === 0) return answer
    if (performance.now() - reportedMs >= LINE_MS) {
      reportedMs = performance.now()
      const moves = allMoves(await withProgress(target, answer))
      const running = moves
        .filter((move) => move.sentBytes)
        .map((move) => `move ${move.number}: ${describeMove(move)}`)
      context.writeError(`${[...left, ...running].join('; ')}\n`)
    }
    await setTimeout(POLL_MS)
    // Also ask the other nodes, because the original target may be the node that is being removed.
    const others = nodes.map(({ redis }) => ({ ...target, address: redis }))
    const next = await askAny([target, ...others])
    if (next !== null) {
      answer = next
      answeredMs = performance.now()
    }
    // The change was accepted, and continues even if these nodes are unreachable.
    else if (performance.now() - answeredMs >= SILENCE_MS_MAX) return null
  }
}

async function askAny(targets: readonly NodeTarget[], timeoutMs?: number): Promise<string | null> {
  for (const target of targets) {
    try {
      return await askNode(target, ['HOLDFAST.PLACEMENT', 'SHOW'], timeoutMs)
    } catch {
      // Try the next node.
    }
  }
  return null
}

/** Checks the result of a move or a rebalance. Other changes have nothing to check. */
function isChangeApplied(
  [kind, ...numbers]: readonly string[],
  { moves = [], bucketMoves = [] }: Placement,
  placement: Placement,
): boolean {
  const isAbandoned = (move: Move): boolean =>
    !move.isCancelled && !hasSlots(placement, move.to, move.first, move.last)
  if (kind === 'REBALANCE' && moves.some(isAbandoned)) return false
  if (kind === 'MOVEBUCKETS' || kind === 'REBALANCE')
    return bucketMoves.every(
      ({ bucket, to, isCancelled }) => isCancelled || ownerOfBucket(placement, bucket as number) === to,
    )
  if (kind !== 'MOVE') return true
  const [first, last, to] = numbers.map(Number) as [number, number, number]
  return hasSlots(placement, to, first, last)
}

function hasSlots({ groups }: Placement, wanted: number, first: number, last: number): boolean {
  const slots = groups.find(({ group }) => group === wanted)?.slots ?? []
  return slots.some((range) => range[0] <= first && range[1] >= last)
}

function render(placement: Placement): string {
  const { configuration, groups, changes = [], pinReason } = placement
  const moves = allMoves(placement)
  const titles = ['GROUP', 'LEADER', 'COUNT', 'SLOTS', ...(hasBuckets(placement) ? ['BUCKETS'] : [])]
  const rows = groups.map(({ group, slots, buckets, leader = null }) => {
    const count = slots.reduce((sum, [first, last]) => sum + last - first + 1, 0)
    return [group, leader ?? '-', count, showSlots(slots), showSlots(bucketRanges(buckets))].slice(
      0,
      titles.length,
    )
  })
  const lines = [...(pinReason ? [pinReason] : []), ...changes].map((change) => `${change}\n`).join('')
  const table = `configuration ${configuration}\n${renderColumns(titles, rows)}${lines}`
  if (moves.length === 0) return table
  const moving = moves.map(({ number, first, last, bucket, from, to, ...state }) => [
    number,
    bucket === undefined ? showSlots([[first, last]]) : `bucket ${bucket}`,
    from,
    to,
    describeMove(state),
  ])
  return `${table}\n${renderColumns(['MOVE', 'SLOTS', 'FROM', 'TO', 'STATE'], moving)}`
}
