/** How many keys the data groups of a node have: what DBSIZE and INFO say. */
import type { KvCommand } from '../../kv/command.ts'
import { KEY_COUNT_KEY, readU64 } from '../../kv/record-keys.ts'
import type { Reply } from '../../kv/reply.ts'
import type { Group } from '../../replica/group.ts'

/** Null when one of them has to ask its engine first. */
export function countKeys(groups: Iterable<Pick<Group<KvCommand, Reply>, 'store'>>): number | null {
  let sum = 0
  for (const { store } of groups) {
    const count = store.get(KEY_COUNT_KEY)
    if (count === undefined) return null
    sum += count === null ? 0 : readU64(count, 0)
  }
  return sum
}

/** Loads a count that is not cached, as after a restart, so that status and INFO can report it without I/O. */
export function prefetchKeyCount(group: Group<KvCommand, Reply>, onDone: () => void): void {
  if (group.health.kind !== 'healthy' || countKeys([group]) !== null) onDone()
  else group.peek({ kind: 'client', args: ['dbsize'], session: null }, { reply: onDone, fail: onDone })
}
