/**
 * The parts of one node and how they are wired: transport, groups, routers, control, Redis port.
 * `node.ts` decides in which order they come to life.
 */
import assert from 'node:assert/strict'
import { utf8ToBytes } from '../base/bytes.ts'
import { type StorageError, storageError } from '../base/errors.ts'
import type { GroupId, NodeId, ReplicaId } from '../base/ids.ts'
import { CONTROL_GROUP } from '../base/ids.ts'
import { HOLDFAST_VERSION } from '../base/version.ts'
import type { Catalog, NodeFacts } from '../cluster/catalog.ts'
import { hasEnded } from '../cluster/groups.ts'
import { groupsOf } from '../cluster/replicas.ts'
import type { Address } from '../env/network.ts'
import { randomHex } from '../env/random.ts'
import type { KvCommand } from '../kv/command.ts'
import type { Reply } from '../kv/reply.ts'
import type { Membership } from '../raft/membership.ts'
import type { ClusterView } from '../redis/cluster-view.ts'
import { REDIS_COMMANDS } from '../redis/redis-commands.ts'
import { createRedisConfiguration } from '../redis/redis-configuration.ts'
import type { ServerFacts } from '../redis/server-facts.ts'
import type { Group } from '../replica/group.ts'
import type { AnyGroup } from '../replica/group-factory.ts'
import { GroupHost } from '../replica/group-host.ts'
import { Transport, type TransportWorld } from '../replica/transport/transport.ts'
import type { Identity } from '../storage/identity.ts'
import type { SharedLog } from '../storage/log/shared-log.ts'
import { backupControl } from './backup/backup-control.ts'
import { NO_SCHEDULE } from './backup/backup-options.ts'
import { BackupService } from './backup/backup-service.ts'
import { FrozenStates } from './backup/frozen-states.ts'
import { buildStatus } from './build-status.ts'
import { CollectionService } from './collections/collection-service.ts'
import { createLocalViews } from './collections/collection-views.ts'
import { ControlService } from './control/control-service.ts'
import { foreseeFrom } from './control/foresee-catalog.ts'
import { foundCluster } from './control/found-cluster.ts'
import { KnownCluster } from './control/known-cluster.ts'
import { placementControl } from './control/placement-control.ts'
import { type EraftServices, eraftServices } from './eraft/eraft-services.ts'
import type { DatedHealth } from './health.ts'
import { lostLog } from './lost-log.ts'
import { type Machines, makeMachines } from './machines.ts'
import { Maintenance } from './maintenance.ts'
import type { Metric } from './metrics-text.ts'
import { createMilvusService, type MilvusService } from './milvus/milvus-service.ts'
import type { Measurements } from './monitoring/measurements.ts'
import { NodeMonitor } from './monitoring/node-monitor.ts'
import { MoveService } from './moves/move-service.ts'
import { groupOptionsOf } from './node-groups.ts'
import type { NodeEndpoints, NodeOptions, RunningNode, World } from './node-options.ts'
import type { NodeState, NodeStatus } from './node-status.ts'
import { interrupted } from './quorum-loss/interrupted.ts'
import { buildClusterView } from './redis/cluster-view.ts'
import { countKeys } from './redis/count-keys.ts'
import { makeRedisFacts } from './redis/redis-facts.ts'
import { RedisService } from './redis/redis-service.ts'
import { Routers } from './routing/routers.ts'
import { type ScrubPart, scrubParts } from './scrub/scrub-parts.ts'
import { Scrubber } from './scrub/scrubber.ts'
import { StorageWatch } from './storage-watch.ts'

/** Leadership is handed over within this, or lost to an election. */
const HANDOVER_MS = 1_000

type NodeWorld = World & TransportWorld & { readonly measurements: Measurements }

export type Founding = { readonly groups: readonly GroupId[]; readonly founding: Membership }

export class NodeParts implements RunningNode {
  readonly nodeId: NodeId
  readonly transport: Transport
  readonly failed: Promise<Error>
  readonly #world: World
  readonly #options: NodeOptions
  readonly #log: SharedLog
  readonly #machines: Machines
  readonly #identity: Identity
  readonly #startedMs: number
  readonly #storage: StorageWatch
  readonly #scrubber: Scrubber
  readonly #redisFacts: ServerFacts
  readonly #redis: RedisService
  readonly #measurements: Measurements
  readonly #monitor: NodeMonitor
  #resolveFailed: (error: Error) => void = () => {}
  #failure: Error | null = null
  #peerAddress: Address | null = null
  #clusterId: string | null
  #self: ReplicaId | null = null
  #host: GroupHost | null = null
  #routers: Routers | null = null
  #control: ControlService | null = null
  readonly #cluster = new KnownCluster()
  #maintenance: Maintenance | null = null
  readonly eraft: EraftServices
  readonly milvus: MilvusService
  readonly #collections: CollectionService
  readonly #backups: BackupService | null
  readonly #frozen: FrozenStates
  #moves: MoveService | null = null
  #logFailure: Error | null = null
  #state: NodeState = 'starting'
  #stopping: Promise<void> | null = null

  constructor(world: NodeWorld, options: NodeOptions, identity: Identity, log: SharedLog) {
    this.#world = world
    this.#options = options
    this.#identity = identity
    this.#log = log
    this.nodeId = identity.nodeId
    this.#clusterId = identity.clusterId
    this.#startedMs = world.clock.monotonicMs()
    this.#storage = new StorageWatch(world, {
      minFreeBytes: options.minFreeBytes,
      availableMemoryBytes: () => this.#availableMemoryBytes(),
      minFreeMemoryBytes: options.minFreeMemoryBytes ?? 0,
      onChange: (shortage) => this.#host?.setShortage(shortage),
    })
    const scrubOptions = { intervalMs: options.scrubIntervalMs, bytesPerSecond: options.scrubBytesPerSecond }
    this.#scrubber = new Scrubber(world, scrubOptions, () => this.#scrubParts())
    this.#machines = (world.makeMachines ?? makeMachines)(options.maxValueBytes)
    this.#measurements = world.measurements
    this.#monitor = new NodeMonitor(world, options, this.#measurements, this.nodeId, () => this.status())
    this.#backups = this.#makeBackups()
    this.failed = new Promise((resolve) => {
      this.#resolveFailed = resolve
    })
    this.transport = new Transport(world, this.#transportIdentity({ host: options.advertiseHost, port: 0 }), {
      onRaftMessages: (group, from, messages) => this.#host?.onRaftMessages(group, from, messages),
      onNotice: (kind, from, body) => this.#host?.onNotice(kind, from, body),
      onPeerClosed: (peer) => this.#host?.onPeerClosed(peer),
      onPeerRestarted: (peer) => this.#host?.onPeerRestarted(peer),
      onUnreachable: (peer) => this.#host?.onUnreachable(peer),
      onReceiving: (peer) => this.#host?.onReceiving(peer),
      onPeerAddress: (peer, _nodeId, address) => this.#cluster.learnAddress(peer, address),
    })
    this.#frozen = new FrozenStates({
      clock: world.clock,
      transport: this.transport,
      groupHere: (group) => this.#groupHere(group),
      replicasOf: (group) => this.#cluster.replicasOf(group),
      isStopping: () => this.isStopping,
      random: world.random,
    })
    this.eraft = this.#makeEraft()
    this.#collections = this.#makeCollections()
    this.#redisFacts = this.#makeRedisFacts()
    const collections = (): CollectionService | null => (this.isServing ? this.#collections : null)
    this.milvus = createMilvusService(collections, this.#redisFacts.configuration)
    this.#redis = new RedisService({
      clock: world.clock,
      network: world.network,
      table: REDIS_COMMANDS,
      facts: this.#redisFacts,
      router: () => this.#routers?.keys ?? null,
      catalog: () => this.#cluster.catalog,
      random: world.random,
      onError: (error) => this.#measurements.errors.answered(error),
    })
  }

  get isStopping(): boolean {
    return this.#stopping !== null
  }

  /** Why this node can not go on; null: it can. */
  get failure(): Error | null {
    return this.#failure
  }

  get isServing(): boolean {
    return this.#cluster.catalog !== null
  }

  get endpoints(): NodeEndpoints {
    assert(this.#peerAddress !== null)
    return { redis: this.#advertised(this.#redis.address), peer: this.#advertised(this.#peerAddress) }
  }

  /** How this node wants to be known in the catalog. */
  get facts(): NodeFacts {
    const { redis, peer } = this.endpoints
    const { httpAddress, eraftAddress, processId } = this.#options
    const { nodeId, directoryId } = this.#identity
    const facts = { nodeId, joinToken: directoryId, peer, redis, http: httpAddress, processId }
    return eraftAddress === undefined ? facts : { ...facts, eraft: eraftAddress }
  }

  async openPorts(): Promise<void> {
    const { host, peerPort, redisPort } = this.#options
    this.#peerAddress = await this.transport.listen({ host, port: peerPort })
    await this.#redis.listen({ host, port: redisPort })
    this.transport.identify(this.#transportIdentity(this.#advertised(this.#peerAddress)))
  }

  /** From here on this node is replica `self` of the cluster. */
  async begin(
    clusterId: string,
    self: ReplicaId,
    founding: Founding | null,
    seed: Catalog | null = null,
  ): Promise<void> {
    this.#clusterId = clusterId
    this.#self = self
    this.transport.identify(this.#transportIdentity(this.endpoints.peer))
    const host = this.#makeHost(self)
    this.#host = host
    const expected = seed === null ? (founding?.groups.length ?? 1) - 1 : groupsOf(seed, self).length
    host.expectDataGroups(expected)
    const recovered = await host.recover()
    if (founding === null && !host.groups.has(CONTROL_GROUP)) throw lostLog(this.#identity)
    for (const group of founding?.groups ?? []) {
      if (!host.groups.has(group)) await host.found(group, (founding as Founding).founding)
    }
    this.#routers = this.#makeRouters(self)
    this.#control = this.#makeControl(host, this.#routers, self)
    this.#cluster.begin(this.#control)
    const foreseen = await foreseeFrom(host, this.#machines.cluster.machine, recovered)
    if (foreseen !== null && foreseen.clusterId !== clusterId) throw interrupted(clusterId)
    this.#control.start(seed, foreseen)
    host.start()
    this.#monitor.start()
    // Also after a crash between founding the groups and the first entry.
    if (this.#identity.origin === 'created' && foreseen === null) {
      this.#found(clusterId, founding !== null)
    }
  }

  serve(): void {
    this.#state = 'serving'
    this.#maintenance = new Maintenance(this.#world.clock, () => this.#dataGroups())
    this.#maintenance.start()
    this.#moves = this.#makeMoves()
    this.#collections.start()
    this.#storage.start()
    this.#backups?.start()
    this.#scrubber.start()
  }

  waitingFor(): Readonly<Record<string, unknown>> {
    const control = this.#host?.groups.get(CONTROL_GROUP)?.raft.status()
    return {
      replica: this.#self,
      voters: control?.membership.voters,
      leader: control?.leader,
      term: control?.term,
    }
  }

  status(): NodeStatus {
    return buildStatus({
      version: HOLDFAST_VERSION,
      clusterId: this.#clusterId,
      nodeId: this.nodeId,
      self: this.#self ?? (0 as ReplicaId),
      roles: this.#options.roles,
      uptimeMs: this.#world.clock.monotonicMs() - this.#startedMs,
      state: this.#state,
      catalog: this.#cluster.catalog,
      groups: this.#host?.groups ?? new Map(),
      renewalOf: (group) => this.#host?.renewalOf(group) ?? null,
      transport: this.transport,
      log: this.#log.metrics(),
      logFailure: this.#logFailure,
      space: this.#storage.space,
      shortage: this.#storage.shortage,
      scrub: this.#scrubber.status,
      clients: this.#clientStatus(),
      alerts: this.#monitor.alerts(),
      backup: this.#backups?.status() ?? null,
    })
  }

  metrics(): readonly Metric[] {
    return this.#monitor.metrics()
  }

  health(): readonly DatedHealth[] {
    return this.#monitor.health()
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop()
    return this.#stopping
  }

  /** After a start that failed: whatever was opened is closed. */
  async close(): Promise<void> {
    this.#stopping ??= Promise.resolve()
    this.#storage.stop()
    this.#monitor.stop()
    this.#maintenance?.stop()
    this.#moves?.stop()
    this.#collections.stop()
    await this.#backups?.stop()
    await this.#frozen.stop()
    const controlStopped = this.#control?.stop()
    this.#routers?.stop()
    await this.#redis.close()
    await controlStopped
    await this.#scrubber.stop()
    await this.#host?.stop()
    await this.transport.stop()
    await this.#log.close()
  }

  async #stop(): Promise<void> {
    this.#state = 'draining'
    const endMs = this.#world.clock.monotonicMs() + this.#options.drainTimeoutMs
    await this.#host?.handOver(Math.min(HANDOVER_MS, this.#options.drainTimeoutMs))
    await this.#redis.drain(Math.max(0, endMs - this.#world.clock.monotonicMs()))
    await this.close()
  }

  #fail(error: Error): void {
    this.#failure ??= error
    this.#resolveFailed(this.#failure)
  }

  #found(clusterId: string, isFirst: boolean): void {
    const groups = [...(this.#host as GroupHost).groups.keys()].filter((group) => group !== CONTROL_GROUP)
    groups.sort((left, right) => left - right)
    const parts = {
      clock: this.#world.clock,
      router: (this.#routers as Routers).cluster,
      isStopping: () => this.isStopping,
      onFailure: (error: Error) => this.#fail(error),
    }
    foundCluster(parts, { kind: 'bootstrap', clusterId, node: this.facts, groups }, isFirst)
  }

  #makeHost(self: ReplicaId): GroupHost {
    return new GroupHost(
      self,
      {
        ...this.#world,
        log: this.#log,
        transport: this.transport,
        incarnation: this.#identity.incarnation,
        probe: () => this.#storage.probe(),
        latencies: this.#measurements.latencies,
      },
      groupOptionsOf(this.#options),
      {
        machineOf: (group) => this.#machines.of(group),
        mayCreate: (group) => group === CONTROL_GROUP || this.#cluster.mayBelongTo(group),
        onChange: (group) => this.#routers?.leaderChanged(group),
        onApplied: (group) => {
          this.#control?.onApplied(group)
          this.#collections.onApplied(group, this.#groupHere(group))
        },
        onOutdated: (error) => this.#fail(error),
        onLogHealth: (error) => {
          this.#logFailure = error
        },
      },
    )
  }

  #makeRouters(self: ReplicaId): Routers {
    return new Routers({
      world: this.#world,
      transport: this.transport,
      self,
      incarnation: this.#identity.incarnation,
      machines: this.#machines,
      localGroup: (group) => this.#groupHere(group),
      replicasOf: (group) => this.#cluster.replicasOf(group),
      logFailure: () => this.#logFailure,
      hasEnded: (group) => {
        const catalog = this.#cluster.catalog
        return catalog !== null && hasEnded(catalog, group)
      },
      haveSlotsMoved: () => (this.#cluster.catalog?.nextMove ?? 1) > 1,
    })
  }

  #makeControl(host: GroupHost, routers: Routers, self: ReplicaId): ControlService {
    return new ControlService({
      clock: this.#world.clock,
      logger: this.#world.logger,
      disk: this.#world.disk,
      transport: this.transport,
      host,
      router: routers.cluster,
      self,
      facts: this.facts,
      reachable: () => this.#reachable(),
      onExpelled: (error) => this.#fail(error),
    })
  }

  #makeMoves(): MoveService {
    const { keys, cluster } = this.#routers as Routers
    return new MoveService({
      clock: this.#world.clock,
      logger: this.#world.logger,
      catalog: () => this.#cluster.catalog,
      groupHere: (group) => this.#groupHere(group),
      keys,
      cluster,
    })
  }

  #makeBackups(): BackupService | null {
    const { clock, random, disk, logger, backups } = this.#world
    if (backups === undefined) return null
    return new BackupService({
      clock,
      random,
      disk,
      logger,
      world: backups,
      options: this.#options.backup ?? NO_SCHEDULE,
      machines: this.#machines,
      nodeId: this.nodeId,
      directoryId: this.#identity.directoryId,
      isLeader: () => this.#groupHere(CONTROL_GROUP)?.isLeader === true,
      freeze: (group) => this.#frozen.freeze(group),
      catalog: () => this.#cluster.catalog,
    })
  }

  #makeCollections(): CollectionService {
    const { clock, random, logger, views } = this.#world
    return new CollectionService({
      clock,
      random,
      logger,
      views: views ?? createLocalViews(),
      availableMemoryBytes: () => this.#availableMemoryBytes(),
      transport: this.transport,
      routers: () => this.#routers,
      clusterCatalog: () => this.#cluster.catalog,
      groupHere: (group) => this.#groupHere(group),
      othersWith: (group) =>
        this.#cluster.replicasOf(group).filter((replica) => this.transport.isConnected(replica)),
      isHolder: (group) =>
        this.#groupHere(group) !== null ||
        this.#cluster.replicasOf(group).some((replica) => replica === this.#self),
    })
  }

  #makeEraft(): EraftServices {
    const { clock } = this.#world
    const catalog = (): Catalog | null => this.#cluster.catalog
    return eraftServices({
      keys: { clock, router: () => this.#routers?.keys ?? null, catalog },
      control: {
        clock,
        router: () => this.#routers?.cluster ?? null,
        reachable: () => this.#reachable(),
      },
      groups: () => [...(this.#host?.groups.values() ?? [])].sort((left, right) => left.id - right.id),
      logBytes: () => this.#log.metrics().bytesOnDisk,
      address: this.#options.eraftAddress ?? null,
    })
  }

  /** Where nobody knows, there is always more. */
  #availableMemoryBytes(): number {
    return this.#options.availableMemoryBytes?.() ?? Number.POSITIVE_INFINITY
  }

  #groupHere(id: GroupId): AnyGroup | null {
    return this.#host?.groups.get(id) ?? null
  }

  #makeRedisFacts(): ServerFacts {
    const { host, password, maxConnections, processId, dataDirectory, operatingSystem } = this.#options
    const port = (): number => this.#redis.address.port
    return makeRedisFacts({
      clock: this.#world.clock,
      table: REDIS_COMMANDS,
      configuration: createRedisConfiguration({
        host,
        port,
        dataDirectory: dataDirectory ?? '',
        password: utf8ToBytes(password ?? ''),
        maxClients: maxConnections,
        isClustered: true,
      }),
      latencies: this.#measurements.latencies,
      identity: {
        holdfastVersion: HOLDFAST_VERSION,
        nodeId: this.nodeId,
        runId: randomHex(this.#world.random, 20),
        processId,
        get redisPort() {
          return port()
        },
        operatingSystem: operatingSystem ?? '',
        startedAtMonotonicMs: this.#startedMs,
      },
      service: () => this.#redis,
      status: () => this.status(),
      isLoading: () => !this.isServing,
      resumeStorage: () => this.#resumeStorage(),
      scrubStorage: () => this.#scrubber.runNow(),
      leadsData: () => [...this.#dataGroups()].some((group) => group.isLeader),
      keyCount: () => countKeys(this.#dataGroups()),
      cluster: () => this.#clusterView(),
      backups: backupControl(this.#backups),
      placement: placementControl({
        clock: this.#world.clock,
        groupHere: (group) => this.#groupHere(group),
        leaderOf: (group) => this.#routers?.keys.leaderOf(group)?.leader ?? null,
        router: () => this.#routers?.cluster ?? null,
        reachable: () => this.#reachable(),
        moves: () => this.#moves,
        random: this.#world.random,
      }),
      residentMemoryBytes: () => this.#options.residentMemoryBytes?.() ?? null,
      memoryBytes: () =>
        [...(this.#host?.groups.values() ?? [])].reduce((sum, group) => sum + group.store.memoryBytes, 0),
    })
  }

  /** Nodes that are alive, the one that leads the control group first: it answers. */
  #reachable(): readonly ReplicaId[] {
    const leader = this.#routers?.cluster.leaderOf(CONTROL_GROUP)?.leader
    const others = this.#cluster.members.filter(
      (member) => member !== leader && (member === this.#self || this.transport.isConnected(member)),
    )
    return leader === undefined ? others : [leader, ...others]
  }

  #clusterView(): ClusterView | null {
    const catalog = this.#cluster.catalog
    if (catalog === null) return null
    return buildClusterView(catalog, {
      self: this.#self as ReplicaId,
      isConnected: (replica) => this.transport.isConnected(replica),
      leaderOf: (group) => this.#routers?.keys.leaderOf(group) ?? null,
      groups: this.#host?.groups ?? new Map(),
    })
  }

  *#dataGroups(): Iterable<Group<KvCommand, Reply>> {
    for (const [id, group] of this.#host?.groups ?? []) if (id !== CONTROL_GROUP) yield group
  }

  #clientStatus(): NodeStatus['clients'] {
    const { counters } = this.#redisFacts
    return {
      connections: this.#redis.connections,
      commands: counters.commandsProcessed,
      errors: counters.errorReplies,
      refusedConnections: counters.connectionsRejected,
    }
  }

  async #resumeStorage(): Promise<StorageError | null> {
    await this.#storage.look()
    await this.#host?.resume()
    const { troubles } = this.status().storage
    const worst = troubles.find((trouble) => !trouble.healsByItself) ?? troubles[0]
    return worst === undefined
      ? null
      : storageError(worst.name, { message: `${worst.part}: ${worst.message}`, hint: worst.hint })
  }

  /** None before it serves: until then the identity may still change. */
  #scrubParts(): readonly ScrubPart[] {
    if (this.#state !== 'serving' || this.#host === null) return []
    const identity = { ...this.#identity, clusterId: this.#clusterId, replicaId: this.#self }
    return scrubParts({ disk: this.#world.disk, log: this.#log, host: this.#host, identity })
  }

  #advertised(address: Address): Address {
    return { host: this.#options.advertiseHost, port: address.port }
  }

  #transportIdentity(address: Address) {
    const { incarnation } = this.#identity
    return {
      clusterId: this.#clusterId ?? '',
      replicaId: this.#self,
      nodeId: this.nodeId,
      incarnation,
      address,
    }
  }
}
