/** The index tree of a queue, which is divided into sections. */
import type { ByteString } from '../../../../base/bytes.ts'
import { u64Bytes } from '../../record-keys.ts'
import { type RankRange, Tree } from '../aggregate/tree.ts'
import type { Section } from './queue-records.ts'

export class QueueIndex extends Tree {
  /** The first `limit` entries of a section. In a section that is sorted by time, `untilMs` excludes the later ones. */
  range(section: Section, limit: number = Number.POSITIVE_INFINITY, untilMs?: number): RankRange {
    const from = this.rankOf(section)
    const end =
      untilMs === undefined ? String.fromCharCode(section.charCodeAt(0) + 1) : section + u64Bytes(untilMs + 1)
    return { from, to: Math.min(from + limit, this.rankOf(end)) }
  }

  sizeOf(section: Section): number {
    const { from, to } = this.range(section)
    return to - from
  }

  /** The first entry with a prefix. */
  first(prefix: ByteString): ByteString | null {
    const rank = this.rankOf(prefix)
    const entry = rank < this.count ? this.at(rank) : ''
    return entry.startsWith(prefix) ? entry : null
  }
}
