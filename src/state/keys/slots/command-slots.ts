/**
 * Finds the slots that a command touches. The gateway routes by them, and the group checks that it serves
 * them.
 */

import type { ByteString } from '../../../base/bytes.ts'
import { SLOT_COUNT } from '../../../base/ids.ts'
import type { CommandInfo } from '../command-info.ts'
import { commandKeys } from '../command-keys.ts'
import { parseCursor } from '../keyspace/scan.ts'
import { parseInteger } from '../numbers/integers.ts'
import { slotOfScanPosition } from '../record-keys.ts'
import { error } from '../reply.ts'
import { SCRIPT_SLOT } from '../script/script-names.ts'
import { slotOf } from '../slot.ts'

export const CROSS_SLOT = error("CROSSSLOT Keys in request don't hash to the same slot")

/** Commands that take no key argument and operate on the whole keyspace. */
const ABOUT_ALL_KEYS: ReadonlySet<string> = new Set(['dbsize', 'flushall', 'flushdb', 'keys', 'randomkey'])

export function isAboutAllKeys({ name }: CommandInfo): boolean {
  return ABOUT_ALL_KEYS.has(name)
}

export function isScan({ name }: CommandInfo): boolean {
  return name === 'scan' || name === 'holdfast.scan'
}

/** The slots of a command's keys, or the slot that it asks about. Empty for other commands. */
export function* slotsOfCommand(info: CommandInfo, args: readonly ByteString[]): Iterable<number> {
  const keys = commandKeys(info, args)
  for (const key of keys) yield slotOf(key)
  // SCRIPT and FUNCTION work on the stored scripts.
  if (info.docs.group === 'scripting' && info.findKeys === undefined) yield SCRIPT_SLOT
  else if (info.name.startsWith('cluster|')) {
    const slot = parseInteger(args[2] as ByteString)
    if (slot !== null && slot >= 0 && slot < SLOT_COUNT) yield Number(slot)
  }
}

/** The slot of a SCAN cursor. A cursor past the end maps to the last slot, and an invalid one to 0. */
export function slotOfCursor(args: readonly ByteString[]): number {
  const cursor = parseCursor(args[1] as ByteString)
  return cursor === null ? 0 : Math.min(slotOfScanPosition(cursor), SLOT_COUNT - 1)
}
