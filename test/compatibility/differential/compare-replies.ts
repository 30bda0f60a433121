/** Decides whether two servers' replies to one call are equivalent. */
import { isDeepStrictEqual } from 'node:util'
import { TIMED_STREAM } from './random-collections.ts'
import type { Call } from './random-commands.ts'
import { forwardedCall } from './random-scripts.ts'
import { isError, type WireReply } from './resp-reply.ts'

/** The servers read their clocks at slightly different times. Distinct expiries differ by 100 s or more. */
const TOLERANCE_MS = 10_000

const UNORDERED: ReadonlySet<string> = new Set([
  'keys',
  'hkeys',
  'hvals',
  'smembers',
  'sinter',
  'sunion',
  'sdiff',
])
const UNORDERED_PAIRS: ReadonlySet<string> = new Set(['hgetall'])
/** These commands return random elements, so only their number is compared. */
const RANDOM: ReadonlySet<string> = new Set(['randomkey', 'hrandfield', 'srandmember', 'spop', 'zrandmember'])
/** These replies depend on a value's history in Redis, so only the presence of a reply is compared. */
const ABOUT_VALUES: ReadonlySet<string> = new Set(['object', 'memory', 'dump'])
const TIMES: ReadonlyMap<string, number> = new Map([
  ['ttl', 1000],
  ['expiretime', 1000],
  ['pttl', 1],
  ['httl', 1000],
  ['hexpiretime', 1000],
  ['hpttl', 1],
  ['hpexpiretime', 1],
  ['pexpiretime', 1],
])

/** `queued`: the commands whose replies an EXEC returns. */
export function sameReply(
  sent: Call,
  left: WireReply,
  right: WireReply,
  queued: readonly Call[] = [],
): boolean {
  const call = forwardedCall(sent)
  const name = (call[0] as string).toLowerCase()
  const unitMs = TIMES.get(name)
  if (unitMs !== undefined && isTime(left) && isTime(right)) {
    return Math.abs(Number(left.text) - Number(right.text)) * unitMs <= TOLERANCE_MS
  }
  if (unitMs !== undefined && isQueue(left) && isQueue(right))
    return sameQueue(
      left.members.map(() => call),
      left,
      right,
    )
  if (name === 'hello') return !isError(left) && !isError(right)
  if (name === 'exec' && isQueue(left) && isQueue(right)) return sameQueue(queued, left, right)
  // Redis reports the memory of an expired key until it is deleted; Holdfast hides the key immediately.
  if (name === 'memory' && left.type === ':' && isNil(right)) return true
  const isLoose = RANDOM.has(name) || ABOUT_VALUES.has(name) || (name === 'xadd' && call[1] === TIMED_STREAM)
  if (isLoose && !isError(left) && !isError(right)) return shapeOf(left) === shapeOf(right)
  if (name === 'xinfo' || name === 'xpending') return sameDescription(left, right, '')
  if (name.startsWith('geo')) return isDeepStrictEqual(shortest(left), shortest(right))
  if (/^b?z/.test(name))
    return isDeepStrictEqual(ordered(name, unsigned(left)), ordered(name, unsigned(right)))
  return isDeepStrictEqual(ordered(name, left), ordered(name, right))
}

/**
 * XINFO and XPENDING. Times may differ by the tolerance, and the size of Redis' radix tree is ignored.
 * `label`: the preceding word, or 'time' for the time in a row that describes a pending entry.
 */
function sameDescription(left: WireReply, right: WireReply, label: string): boolean {
  if (label.startsWith('radix-tree')) return left.type === right.type
  if (/time|idle|inactive/.test(label) && isTime(left) && isTime(right))
    return Math.abs(Number(left.text) - Number(right.text)) <= TOLERANCE_MS
  if (!isQueue(left) || !isQueue(right)) return isDeepStrictEqual(ordered('', left), ordered('', right))
  const { members } = left
  const isPendingRow = /^\$+::$/.test(members.map(({ type }) => type).join(''))
  const labelAt = (at: number): string => {
    const before = members[at - 1]
    if (isPendingRow && at === members.length - 2) return 'time'
    return before !== undefined && 'text' in before ? (before.text ?? '') : ''
  }
  if (left.type !== right.type || members.length !== right.members.length) return false
  return members.every((member, at) => sameDescription(member, right.members[at] as WireReply, labelAt(at)))
}

/**
 * Normalises a score of -0 to 0. Holdfast always stores it as 0, but Redis does so only in small sorted sets
 * (known-differences.test.ts).
 */
function unsigned(reply: WireReply): WireReply {
  if (isQueue(reply)) return { type: reply.type, members: reply.members.map(unsigned) }
  return reply.text === '-0' ? { type: reply.type, text: '0' } : reply
}

/**
 * Normalises coordinates to their shortest form, because Redis sometimes prints one more digit than is needed to identify
 * the double.
 */
function shortest(reply: WireReply): WireReply {
  if (isQueue(reply)) return { type: reply.type, members: reply.members.map(shortest) }
  return /^-?\d+\.\d{10,}$/.test(reply.text ?? '')
    ? { type: reply.type, text: String(Number(reply.text)) }
    : reply
}

// -1 (no expiry) and -2 (no key) must be equal exactly.
function isTime(reply: WireReply): reply is WireReply & { readonly text: string } {
  return reply.type === ':' && 'text' in reply && Number(reply.text) >= 0
}

type Queue = WireReply & { readonly members: readonly WireReply[] }

function isQueue(reply: WireReply): reply is Queue {
  return 'members' in reply
}

function sameQueue(queued: readonly Call[], left: Queue, right: Queue): boolean {
  if (left.members.length !== right.members.length || left.type !== right.type) return false
  return left.members.every((reply, at) =>
    sameReply(queued[at] ?? [''], reply, right.members[at] as WireReply),
  )
}

/** The shape of a reply: nil, a string, a number, or the count and shape of its elements. */
function shapeOf(reply: WireReply): string {
  if (isNil(reply)) return 'nil'
  if ('members' in reply) return `${reply.type}${reply.members.map(shapeOf).join()};`
  return reply.type
}

function isNil(reply: WireReply): boolean {
  return reply.type === '_' || ('text' in reply && reply.text === null)
}

function ordered(name: string, reply: WireReply): WireReply {
  if (!('members' in reply)) return isError(reply) ? truncateAtNul(reply) : reply
  if (name === 'hscan' || name === 'zscan' || name === 'sscan') {
    const order = name === 'sscan' ? 'smembers' : 'hgetall'
    return {
      type: reply.type,
      members: [reply.members[0] as WireReply, ordered(order, reply.members[1] as WireReply)],
    }
  }
  if (UNORDERED.has(name)) return { type: reply.type, members: [...reply.members].sort(byText) }
  if (!UNORDERED_PAIRS.has(name)) return reply
  const pairs = reply.members.flatMap((field, index) =>
    index % 2 === 0 ? [[field, reply.members[index + 1]]] : [],
  )
  pairs.sort((one, other) => byText(one[0] as WireReply, other[0] as WireReply))
  return { type: reply.type, members: pairs.flat() as WireReply[] }
}

// Redis formats errors as C strings, so a quoted argument ends at a NUL. Holdfast quotes all of it.
function truncateAtNul(reply: WireReply & { readonly text: string | null }): WireReply {
  return { type: reply.type, text: (reply.text ?? '').split('\0', 1)[0] ?? '' }
}

function byText(one: WireReply, other: WireReply): number {
  const [left, right] = [JSON.stringify(one), JSON.stringify(other)]
  return left === right ? 0 : left < right ? -1 : 1
}
