/** Decodes a read's consistency level. Clients name a level or use the collection's default. */
import { MilvusError } from './status.ts'

export const ConsistencyLevel = { strong: 0, session: 1, bounded: 2, eventually: 3, customized: 4 } as const
export type ConsistencyLevel = (typeof ConsistencyLevel)[keyof typeof ConsistencyLevel]

export type ConsistencyMessage = {
  readonly consistency_level: number
  readonly use_default_consistency: boolean
}

const LEVELS: readonly number[] = Object.values(ConsistencyLevel)

/** Null means the collection's default. */
export function decodeConsistency(message: ConsistencyMessage): ConsistencyLevel | null {
  const { consistency_level: level, use_default_consistency: isDefault } = message
  if (!LEVELS.includes(level))
    throw new MilvusError('parameterInvalid', `invalid consistency level ${level}; expected 0 to 4`)
  return isDefault ? null : (level as ConsistencyLevel)
}
