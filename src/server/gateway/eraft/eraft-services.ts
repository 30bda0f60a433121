/** The eRaft services of a node, as handlers for a gRPC server (docs/reference/eraft.md). */
import { CONTROL_GROUP } from '../../../base/ids.ts'
import type { Address } from '../../../env/network.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import { rangeOfSlot, type SlotState, scopeOf } from '../../../state/keys/slots/scope.ts'
import { type ControllerSources, EraftController } from './eraft-controller.ts'
import { EraftKeys, type EraftSources } from './eraft-keys.ts'
import type {
  ConfigRequest,
  ConfigResponse,
  KeyRequest,
  KeyResponse,
  KeyServiceState,
  ReplicaState,
  ShardState,
  ShardsRequest,
  ShardsResponse,
} from './messages.ts'
import { ShardCounts } from './shard-counts.ts'
import { SHARDS, slotOfShard } from './shards.ts'

export type EraftServices = {
  readonly ShardKVService: {
    Command(request: KeyRequest): Promise<KeyResponse>
    GetShardsData(request: ShardsRequest): Promise<ShardsResponse>
    DeleteShardsData(request: ShardsRequest): Promise<ShardsResponse>
    GetStatus(): Promise<KeyServiceState>
  }
  readonly KVService: {
    Command(request: KeyRequest): Promise<KeyResponse>
    GetStatus(): Promise<ReplicaState>
  }
  readonly ShardCtrlerService: {
    Command(request: ConfigRequest): Promise<ConfigResponse>
    GetStatus(): Promise<ReplicaState>
  }
}

export type ServicesSources = {
  readonly keys: EraftSources
  readonly control: ControllerSources
  /** Ascending by number. */
  readonly groups: () => readonly AnyGroup[]
  readonly logBytes: () => number
  readonly address: Address | null
}

/** eRaft clients decode the group ID and the replica ID from one number. */
const GROUP_FACTOR = 100
/** The group rotation restarts after this long without a call. The calls of one status command are closer together than this. */
const ROTATION_RESET_MS = 2_000
const ROLES = {
  leader: 'Leader',
  follower: 'Follower',
  candidate: 'Candidate',
  preCandidate: 'Candidate',
} as const
/** Maps slot states to eRaft's shard states. */
const SHARD_STATES: Readonly<Record<SlotState, string>> = {
  serving: 'Serving',
  receiving: 'Pulling',
  sending: 'BePulling',
  frozen: 'BePulling',
  leaving: 'GCing',
}

export function eraftServices(sources: ServicesSources): EraftServices {
  const keys = new EraftKeys(sources.keys)
  const controller = new EraftController(sources.control)
  const counts = new ShardCounts(sources.keys.clock, (shard) => keys.countKeys(shard))
  const nextGroup = groupRotation(sources)
  return {
    ShardKVService: {
      Command: (request) => keys.command(request),
      GetShardsData: (request) => keys.getShardsData(request),
      DeleteShardsData: (request) => keys.deleteShardsData(request),
      GetStatus: () => keyServiceState(sources, nextGroup(), keys, counts),
    },
    KVService: {
      Command: (request) => keys.unshardedCommand(request),
      GetStatus: async () => stateOf(sources.groups().at(1) ?? null, sources),
    },
    ShardCtrlerService: {
      Command: (request) => controller.command(request),
      GetStatus: async () => stateOf(groupHere(sources, CONTROL_GROUP), sources),
    },
  }
}

function groupHere({ groups }: ServicesSources, id: number): AnyGroup | null {
  return groups().find((group) => group.id === id) ?? null
}

/**
 * In eRaft a server belongs to one group, and its client asks each server of each group without naming the group. A node is
 * therefore asked once for each of its groups, and describes them in turn, starting with one that it leads.
 */
function groupRotation({ groups, keys: { clock } }: ServicesSources): () => AnyGroup | null {
  let turn = 0
  let lastMs = Number.NEGATIVE_INFINITY
  return () => {
    const own = groups().filter(({ id }) => id !== CONTROL_GROUP)
    const nowMs = clock.monotonicMs()
    turn =
      nowMs - lastMs > ROTATION_RESET_MS
        ? Math.max(
            0,
            own.findIndex(({ isLeader }) => isLeader),
          )
        : turn + 1
    lastMs = nowMs
    return own[turn % own.length] ?? null
  }
}

async function keyServiceState(
  sources: ServicesSources,
  group: AnyGroup | null,
  keys: EraftKeys,
  counts: ShardCounts,
): Promise<KeyServiceState> {
  const { address } = sources
  const shards = group === null ? [] : shardsOf(group, keys)
  const known = await counts.refresh(shards.map(({ shard_id }) => shard_id))
  return {
    ...stateOf(group, sources),
    address: address === null ? '' : `${address.host}:${address.port}`,
    gid: group?.id ?? 0,
    shards: shards.map((shard) => ({ ...shard, keys: known.get(shard.shard_id) ?? 0 })),
  }
}

function shardsOf(group: AnyGroup, keys: EraftKeys): readonly ShardState[] {
  const scope = scopeOf(group.store.scope)
  const found: ShardState[] = []
  for (const shard of SHARDS) {
    const slot = slotOfShard(shard)
    // A group whose slots have never moved stores no slot ownership (`scope`), so use the catalog.
    const state = scope === null ? keys.stateIn(group.id, slot) : (rangeOfSlot(scope, slot)?.state ?? null)
    const status = state === null ? undefined : SHARD_STATES[state]
    if (status !== undefined) found.push({ shard_id: shard, status })
  }
  return found
}

function stateOf(group: AnyGroup | null, { logBytes }: ServicesSources): ReplicaState {
  const storage_size = logBytes()
  if (group === null)
    return { id: 0, state: 'Offline', term: 0, last_applied: 0, commit_index: 0, storage_size }
  const { id, role, term, applied, commit } = group.raft.status()
  const state = ROLES[role]
  return {
    id: group.id * GROUP_FACTOR + id,
    state,
    term,
    last_applied: applied,
    commit_index: commit,
    storage_size,
  }
}
