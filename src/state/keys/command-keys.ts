/** Finds the key arguments of a command, for routing, sessions and COMMAND GETKEYS. */
import type { ByteString } from '../../base/bytes.ts'
import { SLOT_COUNT } from '../../base/ids.ts'
import type { CommandInfo } from './command-info.ts'
import { slotOf } from './slot.ts'

/** Empty when the command takes no keys. `args` fit the arity. */
export function commandKeys(info: CommandInfo, args: readonly ByteString[]): readonly ByteString[] {
  if (info.findKeys !== undefined) return info.findKeys(args)
  if (info.keys === null) return []
  const { first, last, step } = info.keys
  const end = last < 0 ? args.length + last : last
  const keys: ByteString[] = []
  for (let index = first; index <= end && index < args.length; index += step)
    keys.push(args[index] as ByteString)
  return keys
}

export function mayHaveSeveralKeys({ findKeys, keys }: CommandInfo): boolean {
  return findKeys !== undefined || keys?.first !== keys?.last
}

export function arityFits(info: CommandInfo, argumentCount: number): boolean {
  return info.arity < 0 ? argumentCount >= -info.arity : argumentCount === info.arity
}

/** The slot of the command's first key, or the pseudo-slot SLOT_COUNT if it has no keys. */
export function commandSlot(info: CommandInfo, args: readonly ByteString[]): number {
  const first = firstKey(info, args)
  return first === undefined ? SLOT_COUNT : slotOf(first)
}

/** The slot of a transaction's session: that of its first key, with watched keys first. */
export function transactionSlot(
  watches: readonly { readonly key: ByteString }[],
  commands: readonly (readonly ByteString[])[],
  infoOf: (name: ByteString) => CommandInfo | undefined,
): number {
  const watched = watches[0]
  if (watched !== undefined) return slotOf(watched.key)
  for (const args of commands) {
    const info = infoOf(args[0] as ByteString)
    const first = info === undefined ? undefined : firstKey(info, args)
    if (first !== undefined) return slotOf(first)
  }
  return SLOT_COUNT
}

function firstKey(info: CommandInfo, args: readonly ByteString[]): ByteString | undefined {
  return info.keys === null ? info.findKeys?.(args)[0] : args[info.keys.first]
}
