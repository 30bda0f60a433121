/**
 * What a group answers to commands about slots that it does not serve (any more, or yet). The gateway finds who does and
 * brings the command there, so clients see it only when that takes too long.
 */
import type { ByteString } from '../../base/bytes.ts'
import { type GroupId, makeGroupId, SLOT_COUNT } from '../../base/ids.ts'
import type { KvCommand } from '../command.ts'
import { kvCommands } from '../command-table.ts'
import { parseInteger } from '../integers.ts'
import { type ErrorReply, error, isError, type Reply } from '../reply.ts'
import { slotOf } from '../slot.ts'
import { isAboutAllKeys, isScan, slotOfCursor, slotsOfCommand } from './command-slots.ts'
import { formatSlots, rangeOfSlot, type Scope, servedSlots } from './scope.ts'

/**
 * `holdfast.of SLOTS command …`: the command, if this group serves exactly these slots. For commands about all keys, which
 * several groups carry out: without it a slot that moves meanwhile would count twice, or not at all.
 */
export const OF_SLOTS = 'holdfast.of'

/** The command inside `holdfast.of`; any other command unchanged. */
export function withoutSlots(args: readonly ByteString[]): readonly ByteString[] {
  return args[0] === OF_SLOTS ? args.slice(2) : args
}

const MOVING = 'TRYAGAIN slots of this command are moving to another group'
const KNOWN_PEER = /: group (\d+)$/

/** In the name of a group that is no more. */
export const SLOTS_ARE_ELSEWHERE = error(MOVING)
const ALL_SLOTS = formatSlots([[0, SLOT_COUNT - 1]])

/** Null: the group serves all that the command is about. */
export function outOfScope(scope: Scope, command: KvCommand): ErrorReply | null {
  if (command.kind === 'client') return refusalOf(scope, command.args)
  if (command.kind === 'shard') return refusalOfSlot(scope, slotOf(command.shard))
  if (command.kind !== 'transaction') return null
  for (const { key } of command.watches) {
    const refusal = refusalOfSlot(scope, slotOf(key))
    if (refusal !== null) return refusal
  }
  for (const args of command.commands) {
    const refusal = refusalOf(scope, args)
    if (refusal !== null) return refusal
  }
  return null
}

function refusalOf(scope: Scope, args: readonly ByteString[]): ErrorReply | null {
  const [name, ...rest] = args as readonly [ByteString, ...ByteString[]]
  if (name === OF_SLOTS) return servesExactly(scope, rest[0] as ByteString) ? null : error(MOVING)
  const info = kvCommands.get(name)?.info
  if (info === undefined) return null
  // So it is sent where there is one group; this one may have been another once.
  if (isAboutAllKeys(info) || name === 'scan') return servesExactly(scope, ALL_SLOTS) ? null : error(MOVING)
  if (isScan(info)) return refusalOfScan(scope, args)
  for (const slot of slotsOfCommand(info, args)) {
    const refusal = refusalOfSlot(scope, slot)
    if (refusal !== null) return refusal
  }
  return null
}

function servesExactly(scope: Scope, slots: string): boolean {
  // What is frozen is as the other group compares it: not even who does not mean it may remove it.
  return scope.ranges.every(({ state }) => state !== 'frozen') && servedSlots(scope) === slots
}

/** From where its cursor stands to where it ends. */
function refusalOfScan(scope: Scope, args: readonly ByteString[]): ErrorReply | null {
  const end = Number(parseInteger(args[2] as ByteString) ?? 0)
  for (let slot = slotOfCursor(args); slot < end; slot++) if (scope.serves[slot] !== 1) return error(MOVING)
  return null
}

function refusalOfSlot(scope: Scope, slot: number): ErrorReply | null {
  if (scope.serves[slot] === 1) return null
  const peer = rangeOfSlot(scope, slot)?.peer
  return error(peer === undefined ? MOVING : `${MOVING}: group ${peer}`)
}

/** A group does not serve the slots: the command was not carried out, and is somebody else's. */
export function isOutOfScope(reply: Reply): reply is ErrorReply {
  return isError(reply) && reply.text.startsWith(MOVING)
}

/** Who has them, or soon will; null: look at the catalog. */
export function peerOfRefusal(refusal: ErrorReply): GroupId | null {
  const digits = KNOWN_PEER.exec(refusal.text)?.[1]
  return digits === undefined ? null : makeGroupId(Number(digits))
}
