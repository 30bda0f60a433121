/**
 * Properties of collections and databases. Milvus has dozens. Those that only say how the server should go about its work are
 * kept and shown; those that would change what clients see are refused, since leaving them out would give wrong answers.
 */
import type { KeyValue } from './messages.ts'
import { MilvusError } from './status.ts'

/** With these a property asks for nothing. */
const NOTHING = new Set(['', '0', '-1', 'false', 'utc'])

const REFUSED: readonly (readonly [name: RegExp, instead: string])[] = [
  [/^ttl_field$/, 'rows expire by the time of their write (collection.ttl.seconds)'],
  [/^dynamicfield\.enabled$/, 'create the collection with enable_dynamic_field'],
  [/^timezone$/, 'timestamps are returned in UTC'],
  [/^namespace\.enabled$/, 'use a partition key'],
  [/\.force\.deny\./, 'reads and writes cannot be denied'],
  [/rate\.max|quota|^database\.max\.collections$/i, 'collections and databases have no quotas'],
]

/** Answers what it was given. */
export function checkProperties(pairs: readonly KeyValue[]): readonly KeyValue[] {
  for (const { key, value } of pairs) {
    const [, instead] = REFUSED.find(([name]) => name.test(key)) ?? []
    if (instead !== undefined && !NOTHING.has(value.toLowerCase()))
      throw new MilvusError('unimplemented', `the property ${key} is not supported: ${instead}`)
  }
  return pairs
}
