/**
 * The identity and the basic services of the node on which the code runs. A subsystem picks the fields that it uses, and adds the
 * options and other subsystems that it needs.
 */
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { Clock } from '../../env/clock.ts'
import type { Disk } from '../../env/disk.ts'
import type { EngineStore } from '../../env/engine.ts'
import type { Logger } from '../../env/logger.ts'
import type { Random } from '../../env/random.ts'
import type { Group } from '../../replica/group/group.ts'
import type { AnyGroup } from '../../replica/group/group-factory.ts'
import type { GroupHost } from '../../replica/host/group-host.ts'
import type { Transport } from '../../replica/transport/transport.ts'
import type { KvCommand } from '../../state/keys/command.ts'
import type { Reply } from '../../state/keys/reply.ts'
import type { Identity } from '../../storage/identity.ts'
import type { Machines } from '../routing/machines.ts'
import type { Routers } from '../routing/routers.ts'
import type { ControlService } from './control-service.ts'
import type { KnownCluster } from './known-cluster.ts'
import type { UpgradeService } from './upgrade/upgrade-service.ts'

export type LocalWorld = {
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly disk: Disk
  readonly engines: EngineStore
}

/** The nullable services are null until the node's startup has created them, so read them at each use. */
export type LocalNode = {
  readonly world: LocalWorld
  readonly identity: Identity
  readonly clusterId: string | null
  /** This node's replica ID; null until it has joined or bootstrapped a cluster. */
  readonly self: ReplicaId | null
  readonly cluster: KnownCluster
  readonly machines: Machines
  readonly transport: Transport
  readonly upgrade: UpgradeService
  readonly host: GroupHost | null
  readonly routers: Routers | null
  readonly control: ControlService | null
  /** Why the WAL accepts no writes; null while it does. */
  readonly logFailure: Error | null
  /** The first fatal error; null while the node can continue. */
  readonly failure: Error | null
  readonly isStopping: boolean
  /** Reports a fatal error, which stops the node. */
  fail(error: Error): void
  /** The local replica of a group; null if this node has none. */
  groupHere(id: GroupId): AnyGroup | null
  dataGroups(): Iterable<Group<KvCommand, Reply>>
}
