/** Redis' numbered databases. Before cluster version 3 only database 0 exists. */

import type { ByteString } from '../../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import { NOT_AN_INTEGER } from '../errors.ts'
import { parseInteger } from '../numbers/integers.ts'
import { type ErrorReply, error } from '../reply.ts'

export const DATABASE_COUNT = 16

export const NO_SUCH_DATABASE = error('ERR DB index is out of range')

const INT32_MIN = -2_147_483_648
const INT32_MAX = 2_147_483_647
const NOT_AN_INT32 = error(`ERR value is out of range, value must between ${INT32_MIN} and ${INT32_MAX}`)
const ALL: readonly number[] = Array.from({ length: DATABASE_COUNT }, (_, database) => database)

/** The databases that exist at a state machine version. */
export function databasesAt(machineVersion: number): readonly number[] {
  return machineVersion < FEATURE_VERSIONS.databases ? [0] : ALL
}

export function parseDatabase(
  text: ByteString,
  machineVersion: number = FEATURE_VERSIONS.databases,
): number | ErrorReply {
  const index = parseInteger(text)
  if (index === null) return NOT_AN_INTEGER
  if (index > INT32_MAX || index < INT32_MIN) return NOT_AN_INT32
  return databasesAt(machineVersion)[Number(index)] ?? NO_SUCH_DATABASE
}
