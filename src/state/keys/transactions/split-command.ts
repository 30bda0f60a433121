/**
 * The commands that run in parts when they are large (parts.ts). The splitting rules affect the stored bytes, so they are
 * part of the format.
 */

import type { ByteString } from '../../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import { kvCommands } from '../command-table.ts'
import { findCommand } from '../find-command.ts'
import { OK, type Reply } from '../reply.ts'
import { splitRestore } from '../types/generic/restore.ts'
import { geoaddHeadLength } from '../types/geo/positions.ts'
import { FIELD_SPLITTERS } from '../types/hash/split-fields.ts'
import { additionHeadLength } from '../types/sorted-set/members.ts'
import { splitRangeRemoval } from '../types/sorted-set/ranges.ts'
import { splitConsumerDeletion } from '../types/stream/groups.ts'
import { splitGroupRead } from '../types/stream/reading.ts'
import { PART_ELEMENTS, type Part, type Parts, type Splitter } from './parts.ts'

type Args = readonly ByteString[]
type Merge = (merged: Reply, reply: Reply) => Reply

const SUM: Merge = (merged, reply) => (merged as number) + (reply as number)
const ANY: Merge = (merged, reply) => Math.max(merged as number, reply as number)
const LAST: Merge = (_merged, reply) => reply

/**
 * Creates the splitter of a variadic command. `head` is the number of leading arguments that every part repeats, and `width`
 * is the number of arguments per element.
 */
function variadic(head: number | ((args: Args) => number), width: number, merge: Merge): Splitter {
  return (args) => {
    if (args.length <= PART_ELEMENTS) return null
    const length = typeof head === 'number' ? head : head(args)
    const count = (args.length - length) / width
    if (count <= PART_ELEMENTS || !Number.isInteger(count)) return null
    return runInChunks(args.slice(0, length), args, length, width, merge)
  }
}

function* runInChunks(head: Args, args: Args, from: number, width: number, merge: Merge): Parts {
  let merged: Reply = 0
  for (let at = from; at < args.length; at += width * PART_ELEMENTS)
    merged = merge(merged, yield partOf([...head, ...args.slice(at, at + width * PART_ELEMENTS)]))
  return merged
}

function partOf(args: Args): Part {
  return (transaction) => kvCommands.get(args[0] as ByteString)?.execute(transaction, args)
}

function* setAllIfAbsent(args: Args): Parts {
  for (let at = 1; at < args.length; at += 2 * PART_ELEMENTS) {
    const keys = args.slice(at, at + 2 * PART_ELEMENTS).filter((_, index) => index % 2 === 0)
    if ((yield partOf(['exists', ...keys])) !== 0) return 0
  }
  return Number((yield* runInChunks(['mset'], args, 1, 2, LAST)) === OK)
}

const SPLITTERS: ReadonlyMap<string, Splitter> = new Map([
  ['del', variadic(1, 1, SUM)],
  ['unlink', variadic(1, 1, SUM)],
  ['mset', variadic(1, 2, LAST)],
  [
    'msetnx',
    (args) => (args.length > 2 * PART_ELEMENTS + 1 && args.length % 2 === 1 ? setAllIfAbsent(args) : null),
  ],
  ['hset', variadic(2, 2, SUM)],
  ['hmset', variadic(2, 2, LAST)],
  ['hdel', variadic(2, 1, SUM)],
  ...FIELD_SPLITTERS,
  ['lpush', variadic(2, 1, LAST)],
  ['rpush', variadic(2, 1, LAST)],
  ['lpushx', variadic(2, 1, LAST)],
  ['rpushx', variadic(2, 1, LAST)],
  ['sadd', variadic(2, 1, SUM)],
  ['srem', variadic(2, 1, SUM)],
  ['zadd', variadic(additionHeadLength, 2, SUM)],
  ['geoadd', variadic(geoaddHeadLength, 3, SUM)],
  ['zrem', variadic(2, 1, SUM)],
  ['zremrangebyrank', splitRangeRemoval],
  ['zremrangebyscore', splitRangeRemoval],
  ['zremrangebylex', splitRangeRemoval],
  ['pfadd', variadic(2, 1, ANY)],
  ['xack', variadic(3, 1, SUM)],
  ['xdel', variadic(2, 1, SUM)],
  ['xreadgroup', splitGroupRead],
  ['xgroup|delconsumer', splitConsumerDeletion],
  ['restore', splitRestore],
])

/** Returns the command's parts, or null if it runs without splitting. */
export function splitCommand(args: Args, machineVersion: number): Parts | null {
  if (machineVersion < FEATURE_VERSIONS.largeCommands) return null
  const split = SPLITTERS.get(args[0] as ByteString)
  return split === undefined || 'kind' in findCommand(kvCommands, args) ? null : split(args)
}
