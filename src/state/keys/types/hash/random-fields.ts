/** HRANDFIELD. The seed of the log entry or query determines the fields. */

import type { ByteString } from '../../../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../../../base/feature-versions.ts'
import { MEMBER_POSITION_END } from '../../record-keys.ts'
import { EMPTY_ARRAY, error, type Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { LONG_READ_RECORDS } from '../../whole-range.ts'
import { withinReplyLimit } from '../aggregate/limits.ts'
import { type Member, readWindow } from '../aggregate/member-index.ts'
import { type Draw, makeDraw, parseRandomCount } from '../aggregate/random.ts'
import { openHash } from './hashes.ts'

/** The maximum number of fields in the reply for a negative count. */
const REPEATED_MAX = 1_048_576
/** The fields picked in one event loop turn of a long read. */
const PICKED_PER_CALL = 20_000
const TOO_MANY = error(`ERR at most ${REPEATED_MAX} fields can be asked for at once`)

export function hrandfield(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  if (args.length === 2) return oneField(transaction, args[1] as ByteString)
  const { count, withValues } = parseRandomCount(args, 'withvalues')
  const hash = openHash(transaction, args[1] as ByteString)
  if (transaction.machineVersion >= FEATURE_VERSIONS.aggregates && Math.abs(count) < LONG_READ_RECORDS) {
    const entries = hash.sample(count)
    return withinReplyLimit<Reply>(withValues ? { kind: 'pairs', entries } : entries.map(([field]) => field))
  }
  let pick: (() => Reply | undefined) | null = null
  return hash.answer(wholeMember, (members) => {
    if (members.length === 0 || count === 0) return EMPTY_ARRAY
    if (count < -REPEATED_MAX) return TOO_MANY
    pick ??= makePick(members, count, makeDraw(transaction.seed), withValues)
    return pick()
  })
}

function oneField(transaction: KvTransaction, key: ByteString): Reply | undefined {
  const hash = openHash(transaction, key)
  const { count, index } = hash
  if (transaction.machineVersion >= FEATURE_VERSIONS.aggregates || index === null)
    return hash.sample(1)[0]?.[0] ?? null
  // Keep the old selection algorithm, so that entries of earlier cluster versions pick the same field on replay.
  const draw = makeDraw(transaction.seed)
  if (count < LONG_READ_RECORDS)
    return hash.answer(wholeMember, (members) => (members[draw(count)] as Member)[0])
  return (readWindow(transaction, index, draw(MEMBER_POSITION_END), 1)[0] as Member)[0]
}

function wholeMember(member: Member): Member {
  return member
}

/**
 * A negative count allows repeats; a positive one picks distinct members. Each call of the returned function picks a batch,
 * and returns undefined until all are picked. Takes ownership of `members`.
 */
function makePick(
  members: Member[],
  count: number,
  draw: Draw,
  withValues: boolean,
): () => Reply | undefined {
  const isWhole = count >= members.length
  const total = isWhole ? members.length : Math.abs(count)
  const chosen: Member[] = []
  const fields: ByteString[] = []
  return () => {
    const end = Math.min(total, fields.length + PICKED_PER_CALL)
    for (let at = fields.length; at < end; at++) {
      const from = count < 0 || isWhole ? 0 : at
      const other = isWhole ? at : from + draw(members.length - from)
      const member = members[other] as Member
      if (count > 0 && !isWhole) {
        members[other] = members[at] as Member
        members[at] = member
      }
      if (withValues) chosen.push(member)
      fields.push(member[0])
    }
    if (end < total) return undefined
    return withValues ? { kind: 'pairs', entries: chosen } : fields
  }
}
