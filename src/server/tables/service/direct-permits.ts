/**
 * Decides which tables the application of an embedded node may read straight from the views
 * (docs/internals/design/tables/direct-reads.md), and accounts for those reads afterwards.
 *
 * A permit states what the gateway checks for each forwarded read: the name means this table, and this node is the only voter of
 * its groups and passes every applied write to its views. The views revoke all permits when one of them changes. The other facts
 * come from the node's replicas, so this module watches those, and no code that changes a catalog or moves a slot must know of permits.
 */

import type { ByteString } from '../../../base/bytes.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import { shardPrefix } from '../../../state/keys/record-keys.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { tableNamed, tableWithId } from '../../../state/tables/catalog/tables.ts'
import { tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { parseShardId } from '../../../state/tables/shard/shard-records.ts'
import type { DirectGrant, ServedReads } from '../../views/direct-reads.ts'
import type { ServedStep } from '../../views/view-messages.ts'
import type { Activity } from '../activity/activity.ts'
import { type Caller, TrackedCall } from '../activity/tracked-call.ts'
import type { TableParts } from '../call/call.ts'

export type DirectPermit = DirectGrant & {
  readonly firstShard: ByteString
  /** A batch that the views have not answered in this time must go to the node, which enforces `max-read-time`. */
  readonly timeoutMs: number | undefined
}

type Sources = Pick<TableParts, 'clock' | 'catalog' | 'feeds' | 'views' | 'crossSlotCalls'> & {
  readonly activity: Activity
  readonly controlReplica: () => AnyGroup | null
  /** Whether no other node can acknowledge a write while this one runs. */
  readonly mayGrant: () => boolean
  readonly timeoutMs: DirectPermit['timeoutMs']
}

export class DirectPermits {
  readonly #sources: Sources
  /** The replicas on which a permit has depended. Their watchers end with them. */
  readonly #watched = new WeakSet<AnyGroup>()
  readonly #revoke = (): void => this.#sources.views.direct?.revoke()

  constructor(sources: Sources) {
    this.#sources = sources
  }

  /** Returns null unless the table qualifies now. A permit checks no grants, so `caller` must be an administrator. */
  grant(caller: Caller, database: string, name: string): DirectPermit | null {
    const { catalog, feeds, views, controlReplica, mayGrant, timeoutMs } = this.#sources
    const control = controlReplica()
    const known = mayGrant() && caller.principal.permissions.isAdmin ? catalog.readNow() : null
    const definition = known && tableNamed(known, database, name)
    if (control === null || definition === null || definition.loaded === null) return null
    const table = tableLayoutOf(definition)
    for (const shard of table.shards) {
      const feed = feeds.feedOf(shard)
      if (feed?.definition.layout !== table || feed.currentSequence === null || feed.isIndexing) return null
      this.#watchScope(feed.group, shard)
    }
    this.#watchCatalog(control)
    const grant = views.direct?.grant((served) => this.#record(caller, served))
    return grant ? { ...grant, firstShard: table.shards[0] as ByteString, timeoutMs } : null
  }

  /** Call when the role or health of a local replica changes. A replica that replaces it accepts writes before the views follow it. */
  onReplicaChanged(): void {
    this.#revoke()
  }

  /** Any write of the control group may give a name to other rows. The watcher runs before a client can learn of that write. */
  #watchCatalog(control: AnyGroup): void {
    if (this.#watched.has(control)) return
    this.#watched.add(control)
    control.store.watch({ onWrites: this.#revoke, onInstalled: this.#revoke })
  }

  /** A group stops serving a slot before the next group accepts writes for it, which the view may receive late. */
  #watchScope(group: AnyGroup, shard: ByteString): void {
    if (this.#watched.has(group)) return
    this.#watched.add(group)
    const { store } = group
    let { scope } = store
    // Every watcher is told of a new scope. The prefix only spares this one most other commands.
    store.watch({
      prefix: shardPrefix(shard),
      onWrites: () => {
        if (store.scope !== scope) this.#revoke()
        scope = store.scope
      },
    })
  }

  /** The tables of a read with relations. As the gateway does for such a read, this pins their key slots. */
  #tablesOf(steps: readonly ServedStep[]): Table[] {
    const { catalog, crossSlotCalls } = this.#sources
    const tables = steps.flatMap(([, id]) => tableWithId(catalog.known, id) ?? [])
    if (crossSlotCalls.isObserving)
      crossSlotCalls.observe(
        tables.flatMap((table) => tableLayoutOf(table).shards.map((shard) => ({ table: table.name, shard }))),
      )
    return tables
  }

  #record(caller: Caller, served: readonly ServedReads[]): void {
    const { clock, catalog, activity } = this.#sources
    const nowMs = clock.monotonicMs()
    for (const { shard, isSearch, shapeKey, steps, samples, related } of served) {
      const { collection: id, number } = parseShardId(shard)
      const table = tableWithId(catalog.known, id)
      const tables = related[0] && this.#tablesOf(related[0])
      for (let at = 0; table !== null && at < samples.length; at += 3) {
        const startedMs = nowMs - (samples[at] as number)
        const call = new TrackedCall(0, isSearch ? 'Search' : 'Query', caller, table, startedMs)
        if (tables !== undefined) call.onRelated(tables, related[at / 3] ?? [], () => steps)
        else {
          call.onForwarded(table, number, () => steps[0]?.shape)
          call.onAnswered(table, {
            shapeKey,
            count: samples[at + 1] as number,
            rowsExamined: samples[at + 2] as number,
          })
        }
        activity.record(call, nowMs)
      }
    }
  }
}
